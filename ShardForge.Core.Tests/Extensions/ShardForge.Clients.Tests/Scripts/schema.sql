-- Definitions and rows for the scripts that describe or dump a database.
create schema sales;
create type mood as enum ('sad', 'glad');
create domain percent as int check (value >= 0 and value <= 100);
create sequence tickets as int start 100 increment 5;
create table customers (
    id serial primary key, name varchar(40) not null unique, "Born" date default '2000-01-01', tags text[], data jsonb);
create table moods (customer int primary key references customers, mood mood default 'glad', sure percent);
create table sales.orders (
    id bigint generated always as identity primary key,
    customer int not null references customers on delete cascade,
    price numeric(10, 2) check (price > 0),
    twice numeric generated always as (price * 2) stored,
    placed timestamptz default now(),
    picture bytea);
create index on sales.orders (customer, placed desc) include (price);
create unique index lower_name on customers (lower(name)) where tags is not null;
create function doubled(n int) returns int language sql immutable as 'select 2 * n';
comment on table customers is 'Who buys';
comment on column customers.name is 'As on the invoice';
grant select on customers to public;
insert into customers (name, tags, data) values ('Ann', '{a,"b c"}', '{"x": [1, null]}'), (E'tab\tand\nline \\ é', null, null);
insert into moods values (1, 'sad', 50);
insert into sales.orders (customer, price, placed, picture) values (1, 9.5, '2026-03-01 12:00+01', '\x00ff'), (2, null, null, '');
-- A node takes the numbers of a sequence in blocks, so where these stand is said here.
select setval('customers_id_seq', 50), setval('sales.orders_id_seq', 60);
