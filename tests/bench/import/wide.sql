-- Two tables of 12 and 18 columns with :rows / 4 rows in all, one with a text key and one with a UUID.

SELECT :rows / 40 AS accounts, :rows / 40 * 9 AS events \gset

CREATE TABLE account AS
  SELECT 'acct-' || left(md5(n::text), 16) AS code, 'Account ' || n AS name, md5(n || 'e') || '@example.org' AS email,
         'Street ' || n % 977 AS street, 'City ' || n % 311 AS city, lpad((n % 99999)::text, 5, '0') AS zip,
         (ARRAY['DE', 'FR', 'US', 'BR'])[1 + n % 4] AS country, n % 7 = 0 AS is_active, date '2020-01-01' + n % 2000 AS opened,
         (n % 90000 / 100.0)::numeric(10, 2) AS balance, n % 100 / 7.0::float8 AS score, repeat(md5(n || 'n'), 3) AS notes
  FROM generate_series(1, :accounts) n;
CREATE TABLE event AS
  SELECT md5(n || 'id')::uuid AS id, 'acct-' || left(md5((1 + n * 7919::bigint % :accounts)::text), 16) AS account_code,
         timestamptz '2026-01-01' + n * interval '3 s' AS happened, (ARRAY['view', 'click', 'buy'])[1 + n % 3] AS kind,
         '/products/' || n % 5003 AS path, 'Browser/' || n % 41 AS agent, '10.0.' || n % 251 || '.' || n % 241 AS address,
         md5((n / 20)::text)::uuid AS visit, n % 3000 AS duration, 200 + n % 5 AS status, n * 31 % 100000 AS bytes,
         n % 11 = 0 AS is_bot, n % 1800 / 10.0::float8 AS latitude, n % 3600 / 10.0::float8 AS longitude,
         (n % 9000 / 100.0)::numeric(8, 2) AS amount, (ARRAY['EUR', 'USD'])[1 + n % 2] AS currency,
         CASE WHEN n % 3 = 0 THEN 'campaign-' || n % 97 END AS campaign, md5(n || 'm') AS message
  FROM generate_series(1, :events) n;

ALTER TABLE account ADD PRIMARY KEY (code), ADD UNIQUE (email);
ALTER TABLE event ADD PRIMARY KEY (id), ADD FOREIGN KEY (account_code) REFERENCES account;
CREATE INDEX ON event (account_code);
CREATE INDEX ON event (happened);
VACUUM ANALYZE;
