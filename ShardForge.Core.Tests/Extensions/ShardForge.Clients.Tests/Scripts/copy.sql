create table t (id int primary key, name varchar(12) default 'nobody', price numeric(6, 2) check (price > 0));
copy t from stdin;
1	plain	1.005
2	\N	\N
3	a\tb\\\n\101\x41\q	3
4		4
5	\\N	5
\.
copy t from stdin (format csv, header match);
id,name,price
6,"a,""b""",6
7,"two
lines",7
8,"",
9,,9
10, x"y,"z ,10
\.
copy t from stdin (format csv, delimiter ';', quote '''', escape '\', null 'NA', force_not_null (name), force_null (price));
11;'it\'s \\';'NA'
12;NA;12
\.
copy t (price, id) from stdin with delimiter as '|' null as '' where id % 2 = 1;
|13
1|14
\.
copy t to stdout;
copy t to stdout (format csv, header);
copy t (name, id) to stdout with csv quote '''' escape '\' force quote id;
copy (select name, id from t where id < 6 order by id desc) to stdout (delimiter '|', null 'nothing', header);
copy (select '\.') to stdout csv;
copy (select array['a b', null], '\x00'::bytea, '{"a": "\n"}'::jsonb, date '2026-01-02', true) to stdout (format csv, force_quote *);
copy (delete from t where id = 13 returning *) to stdout;
\copy t to program 'od -An -tx1' binary
\copy (select 'é€') to program 'od -An -tx1' (encoding 'win1252')
\copy t from program 'printf "20,\351,1\r\n21,b,2"' (format csv, encoding 'latin1')
\copy t from program 'printf "22,a,1\r23,b,2\r"' csv
select * from t where id >= 20 order by id;
-- An error names its line, and no row stays.
copy t from stdin csv;
30,a,1
x,b,2
\.
copy t from stdin csv;
29,a,1
30,"a
b",1
31,much too long a name,2
\.
copy t from stdin;
30	a
\.
copy t from stdin;
30	a	b	1
\.
copy t from stdin;
30	a	1
1	b	2
31	c	3
\.
\copy t from program 'printf "30,a,1\n31,b,2\r\n"' csv
\copy t from program 'printf "30,\042a"' csv
copy t from stdin (format csv, header match);
id,title,price
\.
\set VERBOSITY terse
copy t from stdin;
30	a	-1
\.
\copy t from program 'echo this is not binary data' binary
select count(*) from t;
-- Identities, generated columns, and a row that refers to a later one.
create table tree (
    id int generated always as identity primary key, parent int references tree, twice int generated always as (id * 2) stored);
copy tree from stdin;
10	11
11	\N
\.
copy tree (parent) from stdin;
10
\.
copy tree (parent) from stdin;
99
\.
select * from tree order by id;
copy tree (twice) to stdout;
create domain small as int check (value < 10);
create table sizes (size small);
\copy sizes from program 'echo 10'
-- Options that do not go together.
copy t to stdout (format xml);
copy t to stdout (format csv, format text);
copy t to stdout (speed 3);
copy t to stdout (format binary, delimiter ',');
copy t to stdout (format binary, header);
copy t to stdout (header match);
copy t to stdout (header 2);
copy t to stdout (delimiter 'ab');
copy t to stdout (delimiter 'a');
copy t to stdout (quote '"');
copy t to stdout (format csv, quote ',');
copy t to stdout (format csv, null 'a,b');
copy t to stdout (format csv, force_null (id));
copy t (id) to stdout (format csv, force_quote (name));
copy t to stdout (encoding 'none');
copy t (id, id) to stdout;
copy t (missing) to stdout;
copy missing to stdout;
copy (delete from t) to stdout;
begin read only;
\copy t from program 'true'
rollback;
