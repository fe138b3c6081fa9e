// SPDX-License-Identifier: GPL-2.0-only

camera { location <0, 2, -6> look_at 0 } light_source { <4, 6, -6> color rgb 1 }
plane { y, -1 pigment { checker color rgb 1 color rgb 0.2 } finish { reflection 0.3 } }
#for (I, 0, 20) sphere { <I - 10, sin(I), I / 2>, 0.6 pigment { color rgb <I / 20, 0.5, 1> } finish { reflection 0.4 } } #end
