-- Four related tables with :rows rows in all, and about five values in each.

SELECT :rows / 20 AS customers, :rows / 100 AS products, :rows / 100 * 24 AS purchases, :rows / 10 * 7 AS lines \gset

CREATE TABLE customer AS
  SELECT n AS id, 'Customer ' || n AS name, md5(n::text) || '@example.org' AS email FROM generate_series(1, :customers) n;
CREATE TABLE product AS
  SELECT n AS id, 'Product ' || n AS name, (n % 9000 / 100.0)::numeric(8, 2) AS price FROM generate_series(1, :products) n;
CREATE TABLE purchase AS
  SELECT n AS id, (1 + n * 7919::bigint % :customers)::int AS customer_id, timestamptz '2026-01-01' + n * interval '1 s' AS placed,
         (ARRAY['open', 'paid', 'sent'])[1 + n % 3] AS status
  FROM generate_series(1, :purchases) n;
CREATE TABLE line AS
  SELECT n AS id, (1 + (n - 1)::bigint * :purchases / :lines)::int AS purchase_id, (1 + n * 104729::bigint % :products)::int AS product_id,
         1 + n % 5 AS quantity, (n % 9000 / 100.0)::numeric(8, 2) AS price
  FROM generate_series(1, :lines) n;

ALTER TABLE customer ADD PRIMARY KEY (id), ADD UNIQUE (email);
ALTER TABLE product ADD PRIMARY KEY (id);
ALTER TABLE purchase ADD PRIMARY KEY (id), ADD FOREIGN KEY (customer_id) REFERENCES customer;
ALTER TABLE line ADD PRIMARY KEY (id), ADD FOREIGN KEY (purchase_id) REFERENCES purchase, ADD FOREIGN KEY (product_id) REFERENCES product;

-- Annals indexes every reference.
CREATE INDEX ON purchase (customer_id);
CREATE INDEX ON line (purchase_id);
CREATE INDEX ON line (product_id);
VACUUM ANALYZE;
