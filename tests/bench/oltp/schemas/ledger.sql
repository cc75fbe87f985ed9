create table account (id bigint primary key, owner text, balance bigint check (balance >= 0)) with (fillfactor = 90);
create table transfer (id uuid primary key, source bigint, target bigint, amount bigint);
-- For the statement of an account. Annals indexes every reference.
create index on transfer (source);
create index on transfer (target);

-- Rows are locked in the order of their keys, which prevents deadlocks.
create function transfer(key uuid, a bigint, b bigint, n bigint) returns void language plpgsql as $$
begin
  update account set balance = balance + case when a < b then -n else n end where id = least(a, b);
  update account set balance = balance + case when a < b then n else -n end where id = greatest(a, b);
  insert into transfer values (key, a, b, n);
end $$;
