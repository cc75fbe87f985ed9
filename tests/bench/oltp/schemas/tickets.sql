create table event (id bigint primary key, title text, price bigint, sold bigint) with (fillfactor = 90);
create table buyer (id bigint primary key, email text unique, spent bigint) with (fillfactor = 90);
create table ticket (event bigint, seat bigint, buyer bigint, price bigint, bought timestamptz, primary key (event, seat));
create index on ticket (buyer);

create function buy(address text, e bigint, s bigint, at timestamptz) returns void language plpgsql as $$
declare b bigint; p bigint;
begin
  insert into ticket select e, s, buyer.id, price, at from buyer, event where email = address and event.id = e
    on conflict do nothing returning buyer, price into b, p;
  if found then
    update buyer set spent = spent + p where id = b;
    update event set sold = sold + 1 where id = e;
  end if;
end $$;

create function refund(e bigint, s bigint) returns void language plpgsql as $$
declare b bigint; p bigint;
begin
  delete from ticket where event = e and seat = s returning buyer, price into b, p;
  if found then
    update buyer set spent = spent - p where id = b;
    update event set sold = sold - 1 where id = e;
  end if;
end $$;
