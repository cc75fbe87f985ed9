-- The social network in SQL. DuckDB gets the tables with their primary keys; PostgreSQL also gets the indexes.
create table accounts(number bigint primary key, handle text not null unique, name text not null,
  country text not null, joined timestamp not null, seen timestamp not null, balance decimal(12,2) not null);
create table account_follows(follower bigint, followee bigint, primary key (follower, followee));
create table posts(number bigint primary key, author bigint not null, created timestamp not null, body text not null,
  views bigint not null);
create table post_likes(post bigint, account bigint, primary key (post, account));
create table payments(number bigint primary key, sender bigint not null, recipient bigint not null,
  amount decimal(12,2) not null, created timestamp not null, status text not null);
create index on account_follows(followee, follower);
create index on posts(author, created);
create index on posts(created, number);
create index on posts(views, number);
create index on post_likes(account, post);
create index on payments(sender, created);
create index on payments(recipient, created);
create index on payments(created, number);
create index on payments(amount, number);
