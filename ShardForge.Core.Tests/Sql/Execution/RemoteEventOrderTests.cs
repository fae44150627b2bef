using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Triggers, the rows that they insert and foreign key events keep their order although each waits for another node.</summary>
[Category("Slow")]
public sealed class RemoteEventOrderTests : ClientNodeFixture
{
    private const string OnParents = "after delete on parents for each row";
    private const string Log = "select n from log order by id";

    [OneTimeSetUp]
    public Task CreateAsync() => Server.RunAsync("""
        create table parents (id int primary key); insert into parents select generate_series(1, 4);
        create table owned (id int primary key references parents on delete cascade); insert into owned values (1), (2), (3);
        create table kept (id int primary key references parents deferrable); insert into kept values (4);
        create table log (id serial primary key, n int);
        create table seen (id int primary key); insert into seen values (3);
        create table source (id int primary key, body text); insert into source select i, 'x' from generate_series(1, 5) i;
        create table docs (id int primary key, body text); create index on docs (length(body));
        insert into docs select i, repeat('x', 400000 + i) from generate_series(1, 5) i;
        create function is_seen(i int) returns bool stable language plpgsql as 'begin return exists (select from seen where id = i); end';
        create function count_owned() returns trigger language plpgsql as
            'begin insert into log (n) select count(*) from owned; return null; end';
        create function see() returns trigger language plpgsql as 'begin insert into seen values (old.id); return null; end';
        create function keep() returns trigger language plpgsql as 'begin insert into kept values (old.id); return null; end';
        create function count_seen() returns trigger language plpgsql set search_path = public as
            'begin insert into log (n) select count(*) from seen; return null; end';
        create function note() returns trigger language plpgsql as 'begin insert into log (n) values (old.id); return old; end';
        create function refuse() returns trigger language plpgsql as $$ begin raise 'refused'; end $$
        """);

    [TestCase($"create trigger z {OnParents} execute function count_owned(); delete from parents where id < 4; {Log}", "2 1 0")]
    [TestCase($"create trigger \"A\" {OnParents} execute function count_owned(); delete from parents where id < 4; {Log}", "3 2 1")]
    [TestCase($"create trigger z {OnParents} when (old.id = 1) execute function count_owned(); delete from parents", "23503")]
    [TestCase($"create trigger z {OnParents} when (old.id = 4) execute function refuse(); delete from parents", "23503")]
    [TestCase($"create trigger z {OnParents} when (old.id = 3) execute function refuse(); delete from parents", "P0001")]
    [TestCase($"create trigger z {OnParents} execute function see(); delete from parents where id > 2", "23505")]
    [TestCase($"create trigger z {OnParents} execute function see(); delete from parents where id < 3; select count(*) from seen", "3")]
    public async Task Foreign_key_events_keep_their_place_among_the_triggers(string text, string answer) =>
        Assert.That(await TryAsync(text), Is.EqualTo(answer));

    [TestCase("id < 3", "2 3")]
    [TestCase("id = 3", "23505")]
    public async Task A_trigger_with_its_own_settings_sees_the_rows_of_the_trigger_before_it(string filter, string answer) =>
        Assert.That(await TryAsync($"""
            create trigger a after delete on source for each row execute function see();
            create trigger b after delete on source for each row execute function count_seen(); delete from source where {filter}; {Log}
            """), Is.EqualTo(answer));

    [TestCase("id < 4", "4")]
    [TestCase("id in (1, 5)", "23503")]
    public async Task The_rows_that_triggers_insert_need_their_parents(string filter, string answer) =>
        Assert.That(await TryAsync($"""
            create trigger a after delete on source for each row execute function keep(); delete from source where {filter};
            select count(*) from kept
            """), Is.EqualTo(answer));

    [TestCase(1, "P0001")]
    [TestCase(9, "23503")]
    public async Task A_deferred_check_runs_before_the_deferred_trigger_that_was_queued_after_it(int parent, string state) =>
        Assert.That(await TryAsync($"""
            create constraint trigger z after insert on source initially deferred for each row execute function refuse();
            set constraints all deferred; insert into kept values ({parent}); insert into source values (9); set constraints all immediate
            """), Is.EqualTo(state));

    [Test]
    public async Task A_row_is_deleted_and_its_trigger_is_queued_before_the_next_row_begins() =>
        Assert.That(await TryAsync($"""
            create trigger a before delete on source for each row execute function note();
            create trigger b after delete on source for each row when (is_seen(old.id)) execute function note();
            delete from source where id < 4; {Log}
            """), Is.EqualTo("1 2 3 3"));

    [Test]
    public async Task Large_rows_that_are_deleted_in_several_parts_queue_their_triggers_in_order() =>
        Assert.That(await TryAsync($"""
            create trigger a after delete on docs for each row when (is_seen(old.id) or old.id > 3) execute function note();
            delete from docs; {Log}; select count(*) from docs where length(body) > 0
            """), Is.EqualTo("3 4 5 0"));

    [TestCase("insert into fresh select generate_series(1, 4)", "4")]
    [TestCase("insert into fresh select generate_series(1, 5)", "23503")]
    [TestCase("do $$ begin for i in 1..4 loop insert into fresh values (i); end loop; end $$", "4")]
    [TestCase("do $$ begin for i in 1..5 loop insert into fresh values (i); end loop; end $$", "23503")]
    [TestCase("do $$ begin for i in 1..4 loop insert into fresh values (i % 3 + 1); end loop; end $$", "23505")]
    public async Task The_rows_of_a_new_table_are_checked_before_their_statement_returns(string insert, string answer) =>
        Assert.That(await TryAsync($"create table fresh (id int primary key references parents); {insert}; select count(*) from fresh"),
            Is.EqualTo(answer));
}
