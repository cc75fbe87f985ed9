create table member (id bigint primary key, name text unique, posts bigint, karma bigint) with (fillfactor = 90);
create table topic (id bigint primary key, board bigint, title text, posts bigint, score bigint, active timestamptz) with (fillfactor = 90);
create table post (topic bigint, number bigint, author bigint, body text, primary key (topic, number));
create index on topic (board, active);
create index on post (author);

create function reply(t bigint, m bigint, message text, at timestamptz) returns void language plpgsql as $$
declare n bigint;
begin
  update topic set posts = posts + 1, active = at where id = t returning posts - 1 into n;
  update member set posts = posts + 1 where id = m;
  insert into post values (t, n, m, message);
end $$;

create function upvote(t bigint) returns void language plpgsql as $$
begin
  update topic set score = score + 1 where id = t;
  update member set karma = karma + 1 where id = (select author from post where topic = t and number = 0);
end $$;
