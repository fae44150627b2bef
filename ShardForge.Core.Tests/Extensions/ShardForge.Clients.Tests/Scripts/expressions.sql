-- Definitions whose text must keep its meaning through a dump, named against the order in which they need each other.
create sequence z_numbers;
create type z_kind as enum ('a', 'b');
create type y_pair as (kind z_kind, count int);
create table y_rows (
    id int default nextval('z_numbers') primary key,
    a int default -1 check (a > any (array[1, 2])) check (a <> all (array[5, 6])) check (a not in (7, 8)) check (a between 1 and 9),
    b bool default false check (b is not true or a is distinct from 3),
    t text default '' check (nullif(t, 'x') like 'a%' or t ~* '^b') check (t::z_kind > 'a') check (trim(t) <> ''),
    pair y_pair,
    list int[] default '{}' check (list[1] - (list[2] - 1) > 0),
    data jsonb default '{}' check (data ->> 'a' is null),
    at timestamp default (now() at time zone 'utc') check (extract(year from at) > 2000),
    code uuid default gen_random_uuid() unique deferrable,
    who text default current_user,
    sign int generated always as (case when a < 0 then -1 else 1 end) stored,
    parent int references y_rows on update set null deferrable initially deferred);
create view x_inner as select id, t as label from y_rows where a > 0;
create view a_outer (number, word) as select * from x_inner;
create view b_all as select * from y_rows;
alter table y_rows add later int;
create function c_rows() returns setof y_rows language sql stable as 'select * from public.y_rows';
create materialized view a_counts as select count(*) from a_outer;
create materialized view z_three as select generate_series(1, 3) as n;
create view z_odd as select n from z_three where n % 2 = 1;
create materialized view b_sum as select sum(n) from z_odd;
create table a_keyless (x int);
insert into a_keyless values (1), (1);
