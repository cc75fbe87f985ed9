create table customer (id bigint primary key);
create table product (id bigint primary key);

create table unchecked (id bigint generated always as identity primary key, customer bigint, product bigint, quantity bigint);
create index on unchecked (customer);
create index on unchecked (product);

create table checked (
  id bigint generated always as identity primary key,
  customer bigint references customer on delete cascade, product bigint references product, quantity bigint);
create index on checked (customer);
create index on checked (product);
