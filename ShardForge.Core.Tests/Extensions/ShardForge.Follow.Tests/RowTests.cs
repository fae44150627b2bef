using ShardForge.Follow;

namespace ShardForge.Tests.Follow;

/// <summary>Rows of every kind arrive unchanged, from each source and in each target.</summary>
[TestFixture(Servers.Installed, Servers.Node)]
[TestFixture("17", Servers.Node)]
[TestFixture("18", Servers.Node)]
[TestFixture("18", "18")]
[TestFixture(Servers.Node, "18")]
[TestFixture(Servers.Node, Servers.Node)]
public sealed class RowTests(string source, string target) : FollowTest(source, target)
{
    [Test]
    public async Task Tables_of_every_kind_are_copied_followed_and_finished()
    {
        await Source.RunFileAsync("kinds.sql");
        Assert.That((await Follow().CheckAsync(Token)).Problems, Is.Empty);
        await CatchUpAsync();
        await Source.RunFileAsync("changes.sql");
        Assert.That(await CatchUpAsync(), Is.Empty);

        // Keys change while large values stay behind, and a table that others refer to is truncated.
        await Source.RunAsync("""
            update documents set id = 10 where id = 1; update documents set id = 1, n = 7 where id = 2;
            update documents set id = 2 where id = 10; delete from documents where id = 3; update documents set id = 3 where id = 4;
            truncate parents cascade; insert into parents values (9, null); truncate events; insert into events (day) values ('2020-01-01')
            """);
        Assert.That(await CatchUpAsync(), Is.Empty);
        Assert.That((await Follow().CompareAsync(Token)).Where(static table => !table.IsEqual), Is.Empty);

        await Follow().FinishAsync(cancellationToken: Token);
        const string Next = "select nextval('tickets'), nextval('unused'), nextval('history_id_seq'), nextval('computed_id_seq')";
        Assert.That(await Target.RunAsync(Next), Is.EqualTo(await Source.RunAsync(Next)));
        Assert.That(await Target.RunAsync("select * from total"), Is.EqualTo("20"));
        Assert.That(await Source.ListLeftoversAsync(), Is.Empty);
    }

    [Test]
    public async Task Random_changes_give_the_same_rows_however_they_are_batched()
    {
        await Source.RunAsync("""
            create table t (id int primary key, u int unique, n int, body text);
            create table k (a int, b int); alter table k replica identity full
            """);
        await CatchUpAsync();
        Random random = new(Servers.Seed);
        string Any() => $"{random.Next(8)}";
        string Body() => $"(select string_agg(md5(n || '.{random.Next()}'), '') from generate_series(1, {random.Next(2) * 300}) n)";
        string Statement() => random.Next(10) switch
        {
            0 or 1 => $"insert into t values ({Any()}, {Any()}, 0, {Body()})",
            2 => $"update t set id = {Any()} where id = {Any()}",
            3 or 4 => $"update t set u = {Any()} where id = {Any()}",
            5 => $"update t set n = n + 1 where id < {Any()}",
            6 => random.Next(2) == 0 ? $"delete from t where id = {Any()}" : $"update t set body = {Body()} where id = {Any()}",
            7 => $"insert into k values ({Any()} / 3, nullif({Any()} / 3, 0))",
            8 => $"update k set a = {Any()} / 3 where ctid = (select ctid from k where a = {Any()} / 3 limit 1)",
            _ => $"delete from k where a = {Any()} and b is null",
        };
        for (int round = 0; round < 8; round++)
        {
            await Source.RunAsync("do $$ begin " + string.Concat(Enumerable.Range(0, random.Next(5, 80)).Select(_ =>
                $"begin {Statement()}; exception when unique_violation then null; end; {(random.Next(3) == 0 ? "commit; " : "")}"))
                + "end $$");
            Assert.That(await CatchUpAsync(), Is.Empty);
        }
    }

    [Test]
    public async Task A_transaction_that_is_larger_than_a_batch_becomes_visible_at_once()
    {
        await Source.RunAsync("create table t (id int primary key, place int unique deferrable, body text)");
        await CatchUpAsync();
        await Source.RunAsync("""
            insert into t select n, n, repeat('x', 1500) from generate_series(1, 4000) n; update t set place = 4001 - place
            """);
        Task following = CatchUpAsync();
        while (!following.IsCompleted)
        {
            Assert.That(await Target.RunAsync("select count(*), sum((id = place)::int) from t"), Is.AnyOf("0|", "4000|0"));
            await Task.Delay(100);
        }

        await following;
    }

    [Test]
    public async Task A_comparison_is_exact_while_writers_and_a_follower_run_and_names_the_rows_that_differ()
    {
        await Source.RunAsync("create table t (id int primary key, n int); insert into t select n, 0 from generate_series(1, 50) n");
        Task following = Follow().RunAsync(Token);
        await UntilLoggedAsync("caught up", following);
        await using (Writer writer = new(Source, static random => $"update t set n = n + 1 where id = {random.Next(10, 20)}"))
        {
            await writer.WriteMoreAsync();
            Assert.That((await Follow().CompareAsync(Token)).Single().IsEqual);
            await Target.RunAsync("delete from t where id = 1; update t set n = -1 where id = 2; insert into t values (99, 0)");
            Assert.That((await Follow().CompareAsync(Token)).Single().Examples,
                Is.EqualTo(["(1) is only in the source", "(2) differs", "(99) is only in the target"]));
        }

        // The first follower has gone on.
        await Source.RunAsync("insert into t values (100, 0)");
        await Database.UntilAsync(async () => await Target.RunAsync("select count(*) from t where id = 100") == "1");
        Assert.That(await CatchUpAsync(Follow(recopy: ["t"])), Is.EqualTo("public.t"));
        await Follow().AbandonAsync(cancellationToken: Token);
        await following;
        Assert.That(await Source.ListLeftoversAsync(), Is.Empty);
        Assert.That((await Follow().GetStatusAsync(Token)).Phase, Is.EqualTo(FollowPhase.None));
    }

    [Test]
    public async Task A_migration_that_also_changes_rows_can_run_on_both_sides()
    {
        const string Rows = "update t set n = n * 100; insert into migrations (name) values ('second')", Ddl = "create index on t (n)";
        await Source.RunAsync("""
            create table t (id int primary key, n int); create table migrations (id serial primary key, name text);
            create table other (id int primary key); insert into t values (1, 1); insert into migrations (name) values ('first')
            """);
        await Source.RunAsync(Rows);
        await CatchUpAsync();
        await Source.RunAsync(Ddl);
        Assert.That(await ProblemsOfAsync(() => Follow().CatchUpAsync(Token)), Does.Contain("lacks the index"));

        await Target.RunAsync($"{Rows}; {Ddl}");
        Assert.That(await CatchUpAsync(), Is.EqualTo("public.migrations public.t"));
        await CatchUpAsync();
        Assert.That(Log, Has.One.Contains("Comparing the rows"));
    }

    [Test]
    public async Task The_history_of_migrations_does_not_run_ahead_of_the_schema()
    {
        const string Migration = "alter table t add note text; insert into history values ('2'); insert into kinds (name) values ('new')";
        await Source.RunAsync("""
            create table t (id int primary key); create table history (id text primary key);
            create table kinds (id uuid primary key default gen_random_uuid(), name text unique)
            """);
        Task following = Follow().RunAsync(Token);
        await UntilLoggedAsync("caught up", following);
        await Source.RunAsync(Migration);
        Assert.That(await ProblemsOfAsync(() => following), Does.Contain("lacks the column"));

        await Target.RunAsync(Migration);
        Assert.That(await CatchUpAsync(), Is.EqualTo("public.kinds"));
    }

    [Test]
    public async Task A_finish_that_is_repeated_refreshes_the_materialized_views()
    {
        await Source.RunAsync("create table t (id int primary key); create materialized view total as select count(*) from t");
        await CatchUpAsync();
        await Source.RunAsync("insert into t values (1)");
        await Follow().CatchUpAsync(Token);

        await Follow().FinishAsync(new() { Force = true }, Token);
        await Follow().FinishAsync(cancellationToken: Token);
        Assert.That(await Target.RunAsync("select * from total"), Is.EqualTo("1"));
    }

    [Test]
    public async Task After_DDL_it_stops_names_the_difference_and_goes_on_once_that_is_mended()
    {
        await Source.RunAsync("""
            create type mood as enum ('ok'); create table t (id int primary key, a int, m mood); create table other (id int primary key);
            insert into t values (1, 1)
            """);
        Task following = Follow().RunAsync(Token);
        await UntilLoggedAsync("caught up", following);
        await Source.RunAsync("alter table t add column b text; insert into t values (2, 2, null, 'x')");
        Assert.That(await ProblemsOfAsync(() => following), Is.EqualTo("The target lacks the column public.t.b."));
        await Target.RunAsync("alter table t add column b text");
        Assert.That(await CatchUpAsync(), Is.Empty);

        (string Ddl, string Change, string Problem, string Copied)[] steps =
        [
            ("alter table t add column at timestamptz default now()", "", "lacks the column public.t.at", "public.t"),
            ("alter table t add d int default 5; alter table t alter d drop default", "", "lacks the column public.t.d", "public.t"),
            ("alter table other enable row level security", "", "table public.other was changed at the source", ""),
            ("alter table t rename a to c", "update t set c = 5", "no longer has the column public.t.a", "public.t"),
            ("alter table t alter c type bigint", "", "is bigint at the source, but integer", "public.t"),
            ("alter type mood add value 'new'", "update t set m = 'new'", "lacks the value new of the enum public.mood", ""),
            ("create table fresh (id serial primary key)", "insert into fresh values (1)", "lacks the table public.fresh", "public.fresh"),
            ("alter table fresh rename to named", "insert into named values (2)", "lacks the table public.named", ""),
            ("alter table t alter b set default 'y'", "", "column public.t.b was changed at the source", ""),
            ("create index by_c on t (c)", "", "lacks the index public.by_c", ""),
            ("drop table other", "", "no longer has the table public.other", ""),
        ];
        foreach ((string ddl, string change, string problem, string copied) in steps)
        {
            await Source.RunAsync("insert into t (id) select max(id) + 1 from t");
            await Source.RunAsync(ddl);
            await Source.RunAsync($"select; {change}");
            Assert.That(await ProblemsOfAsync(() => Follow().CatchUpAsync(Token)), Does.Contain(problem));
            await Target.RunAsync(ddl);
            Assert.That(await CatchUpAsync(), Is.EqualTo(copied), ddl);
        }

        // This column comes and goes between two checks, and the target does not get this view.
        await Source.RunAsync("alter table named add column brief int");
        await Source.RunAsync("insert into named values (3, 3)");
        await Source.RunAsync("alter table named drop column brief; create view v as select 1");
        await CatchUpAsync(Follow(accept: true));
        Assert.That(await CatchUpAsync(), Is.Empty);
    }
}
