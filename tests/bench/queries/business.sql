-- The shop in SQL, without indexes. The `number` of a line is the number of its order.
create table places(number bigint, country text);
create table customers(number bigint, name text, place bigint);
create table products(number bigint, name text, category text);
create table orders(number bigint, customer bigint, date timestamp, state text);
create table lines(number bigint, product bigint, quantity integer, price double precision,
  discount double precision, amount decimal(12,2), cost decimal(12,2));
create table events(customer bigint, time timestamp, kind text, path text);
