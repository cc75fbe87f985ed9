create table member (
  id bigint primary key, email text unique, first text, last text, phone text, street text, city text, zip text,
  country text, language text, tier bigint, newsletter boolean, joined timestamptz, orders bigint, spent bigint,
  seen timestamptz) with (fillfactor = 90);
create table article (
  id bigint primary key, sku text unique, title text, summary text, brand text, category bigint, color text, size text,
  grams bigint, price bigint, tax bigint, active boolean, added timestamptz, stock bigint, sold bigint) with (fillfactor = 90);
create table purchase (
  id uuid primary key, member bigint, article bigint, quantity bigint, price bigint, total bigint, currency text,
  status text, placed timestamptz, channel text, recipient text, street text, city text, zip text, country text,
  note text, tracking text, shipped timestamptz);
create index on member (city);
create index on article (brand);
create index on article (category);
create index on purchase (member);
create index on purchase (article);
-- No row is paid when the table is analyzed, so `ship` prefers this index. Without `member`, it would scan all paid rows.
create index on purchase (status, member);
create index on purchase (placed);
create index on purchase (tracking);

create function buy(key uuid, who bigint, what bigint, n bigint, remark text, at timestamptz) returns void language plpgsql as $$
declare each bigint; m member;
begin
  update article set stock = stock - n, sold = sold + n where id = what returning price into each;
  update member set orders = orders + 1, spent = spent + n * each, seen = at where id = who returning * into m;
  insert into purchase
    values (key, who, what, n, each, n * each, 'EUR', 'paid', at, 'web', m.last, m.street, m.city, m.zip, m.country, remark);
end $$;

create function ship(who bigint, code text, at timestamptz) returns void language plpgsql as $$
begin
  update purchase set status = 'shipped', tracking = code, shipped = at where member = who and status = 'paid';
end $$;
