-- SPDX-License-Identifier: GPL-2.0-only
-- One transaction that keeps the sum of all amounts. It prints the number of commits.
BEGIN;
UPDATE accounts SET amount = amount + 1, note = randomblob(100 + abs(random() % 200))
WHERE id % 10 = (SELECT commits % 10 FROM log);
UPDATE accounts SET amount = amount - 1 WHERE id % 10 = (SELECT (commits + 3) % 10 FROM log);
UPDATE log SET commits = commits + 1;
COMMIT;
SELECT 'told ' || commits FROM log;
