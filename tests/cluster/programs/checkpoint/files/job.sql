-- SPDX-License-Identifier: GPL-2.0-only

pragma journal_mode={mode};
pragma cache_size=5;
create table t(v, pad);
create index by_v on t(v);
insert into t select value, zeroblob(300) from generate_series(1, 500);
.shell gate 1
delete from t where v % 3 = 0;
begin;
update t set v = v * 2, pad = zeroblob(400);
.shell gate 2
commit;
select count(*), sum(v) from t;
pragma integrity_check;
