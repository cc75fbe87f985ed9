create table warehouse (id bigint primary key, revenue bigint);
create table district (id bigint primary key, warehouse bigint, revenue bigint, next bigint);
create table customer (id bigint primary key, name text, balance bigint, payments bigint) with (fillfactor = 90);
create table item (id bigint primary key, name text, price bigint);
create table stock (id bigint primary key, item bigint, quantity bigint, sold bigint, orders bigint) with (fillfactor = 90);
create table sale (id bigint primary key, customer bigint, pending bigint, carrier bigint);
create table line (sale bigint, stock bigint, quantity bigint, amount bigint, delivered timestamptz) with (fillfactor = 80);
create table payment (customer bigint, amount bigint);
create index on district (warehouse, id);
create index on sale (customer, id);
create index on sale (pending, id) where pending is not null;
create index on line (sale);

-- The lines are sorted by stock, which prevents deadlocks.
create function place(d bigint, c bigint, lines bigint[]) returns void language plpgsql as $$
declare o bigint; l bigint[]; i bigint;
begin
  update district set next = next + 1 where id = d returning next - 1 into o;
  insert into sale values (o, c, d);
  foreach l slice 1 in array lines loop
    update stock set quantity = (quantity - l[2] + 100) % 100, sold = sold + l[2], orders = orders + 1
      where id = l[1] returning item into i;
    insert into line select o, l[1], l[2], l[2] * price from item where id = i;
  end loop;
end $$;

create function pay(d bigint, c bigint, n bigint) returns void language plpgsql as $$
declare w bigint;
begin
  insert into payment values (c, n);
  update customer set balance = balance - n, payments = payments + 1 where id = c;
  update district set revenue = revenue + n where id = d returning warehouse into w;
  update warehouse set revenue = revenue + n where id = w;
end $$;

create function deliver(w bigint, who bigint, at timestamptz) returns void language plpgsql as $$
declare d bigint; o bigint; c bigint;
begin
  for d in select id from district where warehouse = w order by id loop
    select id into o from sale where pending = d order by id limit 1 for update skip locked;
    continue when o is null;
    update sale set pending = null, carrier = who where id = o returning customer into c;
    with lines as (update line set delivered = at where sale = o returning amount)
      update customer set balance = balance + (select sum(amount) from lines) where id = c;
  end loop;
end $$;
