-- A small shop with invented data, for SQLite and PostgreSQL. docs/from-sql.md imports it.

CREATE TABLE country (code varchar(2) PRIMARY KEY, name text NOT NULL);
CREATE TABLE employee (id integer PRIMARY KEY, name text NOT NULL, manager_id integer REFERENCES employee);
CREATE TABLE customer (
  id integer PRIMARY KEY,
  name text NOT NULL,
  email text UNIQUE,
  advisor_id integer REFERENCES employee
);
CREATE TABLE address (
  id integer PRIMARY KEY,
  customer_id integer NOT NULL REFERENCES customer,
  city text NOT NULL,
  country varchar(2) NOT NULL REFERENCES country
);
CREATE TABLE category (id integer PRIMARY KEY, name text NOT NULL, parent_id integer REFERENCES category);
CREATE TABLE product (
  id integer PRIMARY KEY,
  name text NOT NULL,
  price decimal(8, 2) NOT NULL CHECK (price >= 0),
  category_id integer REFERENCES category
);
CREATE INDEX product_name ON product (name);
CREATE TABLE tag (id integer PRIMARY KEY, name text NOT NULL UNIQUE);
CREATE TABLE product_tag (
  product_id integer REFERENCES product ON DELETE CASCADE,
  tag_id integer REFERENCES tag,
  PRIMARY KEY (product_id, tag_id)
);
CREATE TABLE purchase (
  id integer PRIMARY KEY,
  customer_id integer NOT NULL REFERENCES customer,
  address_id integer REFERENCES address,
  placed timestamp NOT NULL
);
CREATE TABLE line (
  purchase_id integer REFERENCES purchase,
  number integer,
  product_id integer NOT NULL REFERENCES product,
  quantity integer NOT NULL,
  price decimal(8, 2) NOT NULL,
  PRIMARY KEY (purchase_id, number)
);
CREATE TABLE payment (purchase_id integer PRIMARY KEY REFERENCES purchase, amount decimal(8, 2) NOT NULL, settled boolean);
CREATE TABLE refund (
  purchase_id integer NOT NULL,
  line_number integer NOT NULL,
  reason text,
  FOREIGN KEY (purchase_id, line_number) REFERENCES line
);

INSERT INTO country VALUES ('NO', 'Norway'), ('PT', 'Portugal');
INSERT INTO employee VALUES (1, 'Eva', NULL), (2, 'Finn', 1);
INSERT INTO customer VALUES (1, 'Ann', 'ann@example.org', 2), (2, 'Bob', NULL, 2), (3, 'Cid', NULL, NULL);
INSERT INTO address VALUES (1, 1, 'Oslo', 'NO'), (2, 2, 'Porto', 'PT');
INSERT INTO category VALUES (1, 'Home', NULL), (2, 'Kitchen', 1);
INSERT INTO product VALUES (1, 'Kettle', 39.95, 2), (2, 'Mug', 7.25, 2), (3, 'Lamp', 54.99, 1);
INSERT INTO tag VALUES (1, 'gift'), (2, 'electric');
INSERT INTO product_tag VALUES (1, 1), (1, 2), (2, 1), (3, 2);
INSERT INTO purchase VALUES (1, 1, 1, '2026-03-01 09:30:00.123456'), (2, 2, 2, '2026-03-02 18:05:00');
INSERT INTO line VALUES (1, 1, 1, 1, 39.95), (1, 2, 2, 4, 7.25), (2, 1, 3, 1, 54.99);
INSERT INTO payment VALUES (1, 68.95, true), (2, 54.99, false);
INSERT INTO refund VALUES (1, 2, 'One mug was broken');
