-- SPDX-License-Identifier: GPL-2.0-only

create table number (n integer primary key, square integer, text text);
with recursive count(n) as (select 1 union all select n + 1 from count where n < 150000)
insert into number select n, n * n, printf('%08d', n * 7919 % 150000) from count;
create index by_text on number (text);
select sum(square), max(text) from number where text like '%7';
select a.n, b.square from number a join number b on a.text = b.text order by a.text desc limit 10;
