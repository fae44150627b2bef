insert into "Odd Schema"."All ""Types""" select '00000000-0000-0000-0000-000000000003', "select", moods, grid, p, amount, fixed, short, bits,
  f4, f8, day, at, plain, span, bytes, j, jb, ip, r, flag, words, spot, price, texts from "Odd Schema"."All ""Types""" where flag;
update "Odd Schema"."All ""Types""" set f8 = 'NaN', p = '(,)', moods = '{}';

update documents set n = n + 1;
update documents set other = 'short' where id = 2;
update full_documents set n = 1;
update full_documents set id = 16 where id = 6;

begin;
update seats set seat = 'tmp' where id = 1;
update seats set seat = 's1' where id = 2;
update seats set seat = 's2' where id = 1;
commit;

delete from keyless where ctid = (select ctid from keyless where amount::text = '1.0' limit 1);
update keyless set a = 3 where a = 2;
delete from keyless where a is null and body is null;
insert into keyless values (4, '[]', 4, null), (4, '[]', 4, null);
update keyless set j = '[ ]' where a = 4;

update by_index set code = 'AB' where code = 'ab';
update by_index set v = 9 where code = 'CD';
insert into computed (n) values (3);
update computed set n = n + 10;
update computed set id = default where id = 1;
update computed_full set number = default where code = 'a';

delete from parents where id = 3;
insert into parents (boss) values (1);
insert into children values (3, 4, 1);
update events set day = '2027-01-01' where what = 'old';
truncate only animals;
insert into animals values (2, 'hen');
update animals set name = name || '!';
update ranks set place = 3 - place;
update accounts set balance = 20;
select nextval('tickets'), nextval('tickets');
