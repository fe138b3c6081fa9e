// SPDX-License-Identifier: GPL-2.0-only

import java.nio.file.*;
import java.util.stream.*;
public class Work {
  public static void main(String[] args) throws Exception {
    for (int round = 0; round < 6; round++) {
      final int seed = round;
      System.out.println(IntStream.range(0, 200000).parallel().mapToLong(i -> ("" + i * seed).hashCode()).sum());
      if (round == 2) Files.writeString(Path.of("begun"), "yes");
      while (round == 2 && !Files.exists(Path.of("go"))) Thread.sleep(200);
    }
  }
}
