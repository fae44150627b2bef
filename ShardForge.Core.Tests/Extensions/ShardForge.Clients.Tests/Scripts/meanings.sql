-- What the definitions of expressions.sql do, however they are spelled.
select table_name, column_name, udt_name, is_nullable, is_generated from information_schema.columns
    where table_schema = 'public' order by table_name, ordinal_position;
select * from a_keyless, a_counts, b_sum;
create table samples (like y_rows including defaults including generated);
insert into samples default values returning id, a, b, t, list, data, at is null, code is null, who, sign;
delete from samples;
insert into samples (a, b, t, list, data, at)
    select n, n > 2, chr(97 + n % 2), array[n, 4], jsonb_build_object(chr(97 + n), 1), make_date(1995 + n, 1, 1) from generate_series(0, 10) n;
select format('select %L, array_agg(%s order by id) from samples', conname, pg_get_expr(conbin, conrelid))
    from pg_constraint where conrelid = 'y_rows'::regclass and contype = 'c' order by conname \gexec
select conname, pg_get_constraintdef(oid) from pg_constraint where conrelid = 'y_rows'::regclass and contype <> 'c' order by 1;
