create table client (
  id bigint primary key, name text, email text, street text, city text, phone text, note text,
  credit bigint check (credit >= 0), visits bigint, rating float8, active boolean, joined timestamptz
) with (fillfactor = 90);
create table purchase (id bigint primary key, client bigint, amount bigint);
-- Annals indexes every reference.
create index on purchase (client);

create function buy(key bigint, buyer bigint, n bigint) returns void language plpgsql as $$
begin
  update client set credit = credit - n where id = buyer;
  insert into purchase values (key, buyer, n);
end $$;
