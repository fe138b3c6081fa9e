-- SPDX-License-Identifier: GPL-2.0-only
-- Fills a database file, indexes it, updates it and queries it.
CREATE TABLE orders (id INTEGER PRIMARY KEY, customer INTEGER, amount INTEGER, note TEXT);
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 50000)
INSERT INTO orders SELECT i, i * 7919 % 1000, i * 104729 % 500, printf('order %040d', i) FROM n;
CREATE INDEX by_customer ON orders (customer);
UPDATE orders SET amount = amount + 1 WHERE customer % 3 = 0;
SELECT max(total) FROM (SELECT sum(amount) AS total FROM orders GROUP BY customer);
