using ShardForge.Sql;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>A constraint refuses exactly the changes after which a query finds a violation in a twin table without it.</summary>
[Spread]
public sealed class ConstraintModelTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    private static IEnumerable<TestCaseData> Constraints()
    {
        const string Pairs = "twin x join twin y on x.id < y.id where", Orphans = "twin x where not exists (select from p where";
        (string Constraint, string Violations, string State)[] all =
        [
            ("unique nulls not distinct (a, b) @", $"{Pairs} (x.a, x.b) is not distinct from (y.a, y.b)", "23505"),
            ("unique (b, a) include (c) @", $"{Pairs} x.a = y.a and x.b = y.b", "23505"),
            ("exclude (a with =) where (c > 1) @", $"{Pairs} x.a = y.a and x.c > 1 and y.c > 1", "23P01"),
            ("exclude using gist (b with =, c with <>) @", $"{Pairs} x.b = y.b and x.c <> y.c", "23P01"),
            ("foreign key (a, b) references p (a, b) @", $"{Orphans} (a, b) = (x.a, x.b)) and (a, b) is not null", "23503"),
            ("foreign key (b, c) references p (b, a) match full @", $"{Orphans} (a, b) = (x.c, x.b)) and not (b, c) is null", "23503"),
            ("foreign key (a) references t @", "twin where a is not null and a not in (select id from twin)", "23503"),
        ];
        return all.Select(static each => new TestCaseData(each.Constraint, each.Violations, each.State));
    }

    [Category("Slow")]
    [TestCaseSource(nameof(Constraints))]
    public async Task An_immediate_constraint_refuses_exactly_the_violating_rows(string constraint, string violations, string state)
    {
        await using ShardForgeConnection session = await CreateAsync();
        await session.RunAsync($"alter table t add {Fill(constraint, "")}; begin");
        Random random = new(constraint.Length);
        for (int step = 0; step < 60; step++)
        {
            string text = NextChange(random, isSingleRow: true);
            bool holds = await session.RunAsync($"savepoint s; {Fill(text, "twin")}; select 1 from {violations} limit 1") is "";
            Assert.That(await session.RunAsync(Fill(text, "t")).StateAsync(), Is.EqualTo(holds ? "done" : state), $"{step}: {text}");
            await session.RunAsync(!holds || random.Next(6) == 0 ? "rollback to s" : random.Next(6) == 0 ? "commit; begin" : "release s");
        }

        await session.RunAsync("commit");
        await AssertTwinsAgreeAsync();
    }

    [Category("Slow")]
    [TestCaseSource(nameof(Constraints))]
    public async Task A_deferred_constraint_judges_only_the_last_state(string constraint, string violations, string state)
    {
        await using ShardForgeConnection session = await CreateAsync();
        await session.RunAsync($"alter table t add {Fill(constraint, "initially deferred")}");
        Random random = new(constraint.Length);
        for (int round = 0; round < 25; round++)
        {
            string text = "begin; savepoint s";
            for (int i = 0; i < 4; i++)
                text += $"; {ForBoth(NextChange(random, isSingleRow: false))}; {Pick(random, "savepoint s", "rollback to s", "", "", "")}";
            bool holds = await session.RunAsync($"{text}; select 1 from {violations} limit 1") is "";

            // The rollback makes the checks pending again.
            Assert.That(await session.RunAsync("savepoint e; set constraints all immediate").StateAsync(),
                Is.EqualTo(holds ? "done" : state), text);
            Assert.That(await session.RunAsync("rollback to e; commit").StateAsync(), Is.EqualTo(holds ? "done" : state), text);
        }

        await AssertTwinsAgreeAsync();
    }

    [Category("Slow")]
    [TestCaseSource(nameof(Constraints))]
    public async Task R48_A_new_constraint_judges_the_rows_that_writers_have_left(string constraint, string violations, string state)
    {
        await using ShardForgeConnection session = await CreateAsync();
        _node.Changes().SmallTableRowsMax = 0;
        Random random = new(constraint.Length);
        for (int round = 0; round < 10; round++)
        {
            await session.RunAsync(ForBoth("delete from @; insert into @ values (1, 1, 1.0, 1), (2, 2, 2, 2), (3, null, null, null)"));
            string? text = ForBoth($"{NextChange(random, isSingleRow: false)}; {NextChange(random, isSingleRow: false)}");
            RebuildPhase when = Pick(random, RebuildPhase.Scanning, RebuildPhase.Loading, RebuildPhase.WaitingForWriters);
            _node.Changes().OnPhase = phase =>
                phase == when && Interlocked.Exchange(ref text, null) is { } due ? _node.RunAsync(due) : Task.CompletedTask;
            string got = await session.RunAsync($"alter table t add constraint k {Fill(constraint, Pick(random, "", "deferrable"))}")
                .StateAsync();
            Assert.That(text, Is.Null);
            Assert.That(got, Is.EqualTo(await session.RunAsync($"select 1 from {violations}") is "" ? "done" : state), $"round {round}");
            await AssertTwinsAgreeAsync();
            await session.RunAsync("alter table t drop constraint if exists k");
        }
    }

    [Category("Slow")]
    [TestCase("do nothing")]
    [TestCase("(a) do nothing")]
    [TestCase("(b) where c > 1 do nothing")]
    [TestCase("(id) do update set a = excluded.a, b = excluded.b where x.c is distinct from excluded.c")]
    [TestCase("(a) do update set id = excluded.id, a = null, c = x.c + excluded.c")]
    [TestCase("(b) where c > 1 do update set c = 0, a = excluded.a")]
    public async Task An_upsert_of_several_rows_equals_their_upserts_one_by_one(string action)
    {
        await using ShardForgeConnection session = await CreateAsync();
        await session.RunAsync(ForBoth("create unique index on @ (a); create unique index on @ (b desc) include (a) where c > 1"));
        Random random = new(action.Length);
        for (int round = 0; round < 30; round++)
        {
            string[] rows = [.. Enumerable.Range(0, 3).Select(_ => NextRow(random))];
            Task<string> all = session.RunAsync($"insert into t as x values {string.Join(',', rows)} on conflict {action} returning *");
            string state = await all.StateAsync(), message = $"{round}: {string.Join(',', rows)}";
            if (state == "21000")
            {
                Assert.That(action, Does.Contain("update"), message);
                continue;
            }

            Task<string> each = session.RunAsync(
                string.Join(';', rows.Select(row => $"insert into twin as x values {row} on conflict {action} returning *")));
            Assert.That(state, Is.EqualTo(await each.StateAsync()), message);
            if (state == "done")
                Assert.That(await all, Is.EqualTo(await each), message);
            await session.RunAsync(ForBoth($"delete from @ where id % 3 = {round % 3}"));
        }

        await AssertTwinsAgreeAsync();
    }

    private static string Fill(string text, string word) => text.Replace("@", word, StringComparison.Ordinal);

    private static string ForBoth(string text) => $"{Fill(text, "t")}; {Fill(text, "twin")}";

    private static T Pick<T>(Random random, params T[] choices) => choices[random.Next(choices.Length)];

    private static string NextInteger(Random random) => Pick(random, "1", "2", "3", "null::int");

    private static string NextNumeric(Random random) => Pick(random, "1.0", "1.00", "2.0", "null::numeric");

    private static string NextRow(Random random) =>
        $"({random.Next(1, 7)}, {NextInteger(random)}, {NextNumeric(random)}, {NextInteger(random)})";

    private static string NextChange(Random random, bool isSingleRow)
    {
        (int id, int to) = (random.Next(1, 7), random.Next(1, 7));
        string set = Pick(random, $"a = {NextInteger(random)}", $"b = {NextNumeric(random)}", $"c = {NextInteger(random)}", "a = c, c = a");
        string where = isSingleRow || random.Next(3) > 0 ? $"id = {id}" : $"id % 2 = {id % 2}";
        return random.Next(6) switch
        {
            0 => $"delete from @ where {where}",
            1 => $"update @ set {set} where {where}",
            2 => $"update @ set id = {to} where id = {id} and not exists (select from @ where id = {to})",
            3 => $"insert into @ values {NextRow(random)} on conflict (id) do update set a = excluded.a, b = excluded.b",
            4 => $"merge into @ using (values {NextRow(random)}) s (i, j, k, l) on id = i "
                + $"when matched then update set {set} when not matched then insert values (i, j, k, l)",
            _ => $"insert into @ values {NextRow(random)} on conflict (id) do nothing",
        };
    }

    private Task<ShardForgeConnection> CreateAsync() => _node.OpenAsync("""
        create extension btree_gist; create table t (id int primary key, a int, b numeric, c int) with (colocation = false);
        create index on t (b desc, a); create table twin (id int primary key, a int, b numeric, c int);
        create table p (b numeric, a int8, unique (a, b)); insert into p values (1, 1), (1, 2), (2, 2), (2, 3), (null, 3)
        """);

    private async Task AssertTwinsAgreeAsync()
    {
        Assert.That(await _node.RunAsync("table t order by id"), Is.EqualTo(await _node.RunAsync("table twin order by id")));
        Assert.That((await _node.Admin.CheckAsync()).Problems, Is.Empty);
    }
}
