using System.Globalization;
using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>Definitions of every kind answer as in PostgreSQL after each step of a random series of renames and overloads.</summary>
/// <remarks>The names come from small pools, so that they collide. <c>SHARDFORGE_SEED</c> chooses the series.</remarks>
[Category("Seeded")]
public sealed class RenameSeriesTests
{
    private const int Steps = 80;

    private const string Schema = """
        create schema s
        create type s.mood as enum ('a', 'b')
        create type s.pair as (a int, b int)
        create function s.f(bigint) returns int immutable return $1 % 10
        create function s.g(numeric) returns int immutable return $1 * 2
        create domain s.small as int check (s.g(value) < 100)
        create table s.t (id int primary key, a int check (s.g(a) < 90), b int default s.f(17), p s.pair default '(1,2)' check ((p).a < 2))
        create table s.u (id int, c s.small, m s.mood default 'b', n int generated always as (s.f(id)) stored)
        create unique index on s.t (s.f(a)) where b > 0
        insert into s.t values (1, 11), (2, 22)
        insert into s.u values (1, 5), (3, 7)
        create view v1 as select s.t.a, s.f(b), (p).b, c from s.t left join s.u using (id) where m = 'b' or m is null
        create view v2 as select f, g from (select s.f(a) from s.t) x, s.g(4)
        create function q1(x int) returns bigint return (select sum(a * c + x) from s.t join s.u using (id))
        create function q2() returns bigint return (select sum(b + n) from s.t natural full join s.u)
        create function q3(x int) returns bigint return (select sum(a + s.g(c) + (p).b + x) from (select * from s.t) y, s.u where m > 'a')
        create function q4() returns text return (select max(a || b) from (select a::text, (p).b from s.t, s.u where c > t.id) y)
        create function q5() returns bigint return (select sum(k + a + c) from (s.t y (k) join s.u on k = id) j)
        create function put(x int) returns int begin atomic insert into s.t values (9, x) on conflict (id) do nothing returning b; end
        create view v3 as select a + 0.5 as x, b * 1.5 as y, m::text as z from s.t, s.u where c + 0.5 > 6
        create function q6() returns text return (select max(m::text || length(c::varchar) + 0.5) from s.u)
        create function rival(int, numeric) returns numeric immutable return -1
        create function rival(s.mood) returns text immutable return 'rival'
        create table guarded (k int)
        create table log (k int)
        create rule r as on insert to log do instead insert into guarded select a + c + new.k from s.t join s.u using (id)
        insert into guarded select generate_series(1, 30)
        alter table guarded enable row level security
        create policy p on guarded using (k in (select a + s.f(c) from s.t join s.u using (id)))
        create role reader
        grant select on guarded, s.t, s.u to reader
        """;

    private static readonly string[] s_probes =
    [
        "select * from v1 order by 1", "select * from v2 order by 1", "select q1(1), q2(), q3(2), q4(), q5()", "select put(31)",
        "select put(45)", "begin", "select put(3)", "insert into log values (100)", "select max(k) from guarded",
        "set local role reader", "select * from guarded", "rollback", "select *, q6() from v3 order by 1",
    ];

    [Category("Slow")]
    [Test]
    public async Task Definitions_keep_their_meaning([Values] bool beginsWithoutIds)
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
        int seed = int.Parse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED") ?? "1", CultureInfo.InvariantCulture);
        Random random = new((seed * 10) + (beginsWithoutIds ? 4 : 6));
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });
        node.Node.Transactions.StoresAsRelease03 = beginsWithoutIds;
        await using ShardForgeConnection session = await node.Sql.OpenConnectionAsync();
        List<string> history = [];
        foreach (string statement in Schema.Split('\n'))
            Assert.That(await CompareAsync(statement), Does.Not.StartWith("ERROR"), statement);
        for (int step = 0; step < Steps; step++)
        {
            // A cluster that has begun without ids then has definitions with and without stored ids.
            if (step == Steps / 2)
                node.Node.Transactions.StoresAsRelease03 = false;
            history.Add(Pick(postgres.Answer($"{NextChoices()} order by 1").Split('\n')[1..]));
            foreach (string statement in s_probes.Prepend(history[^1]))
                await CompareAsync(statement);
        }

        Assert.That((await node.Admin.CheckAsync()).Problems, Is.Empty, $"SHARDFORGE_SEED={seed}");

        async Task<string> CompareAsync(string statement)
        {
            string answer = await SqlAnswers.AnswerAsync(session, statement);
            Assert.That(answer, Is.EqualTo(postgres.Answer(statement)),
                $"SHARDFORGE_SEED={seed}: {statement}\n{string.Join(";\n", history)}");
            return answer;
        }

        string Pick(params string[] choices) => choices[random.Next(choices.Length)];

        // The query lists the statements of one kind that PostgreSQL's catalog has objects for.
        string NextChoices()
        {
            const string Own = "(select oid from pg_namespace where length(nspname) = 1)";
            const string Columns = $"from pg_attribute join pg_class c on c.oid = attrelid where attnum > 0 and relnamespace = {Own}";
            (string column, string name) = (Pick("a", "b", "c", "id", "k", "m", "n", "x", "z"), Pick("f", "g", "t", "u", "y"));
            string rename = $"select format('alter table %s rename %s to {column}', c.oid::regclass, attname) {Columns} and relkind = 'r'";
            return Pick(rename, rename, rename,
                $"select 'create operator {Pick("+", "*")} (leftarg = int, rightarg = numeric, function = rival)'",
                "select format('create cast (%s as text) with function rival(%1$s)', enumtypid::regtype) from pg_enum",
                "select 'create function length(varchar) returns int return -1'",
                $"select format('alter type %s rename attribute %s to {column}', c.oid::regclass, attname) {Columns} and relkind = 'c'",
                $"select format('alter table %s add {column} int default 1000', c.oid::regclass) {Columns} and relkind = 'r'",
                $"select format('alter table %s rename to {name}', c.oid::regclass) {Columns} and relkind = 'r'",
                $"select format('alter type %s rename to {name}{name}{history.Count}', oid::regtype) from pg_type "
                    + $"where typnamespace = {Own} and typname ~ '^[a-z].'",
                $"select format('alter type %s rename value %L to %L', enumtypid::regtype, enumlabel, '{column}') from pg_enum",
                $"select format('alter schema %s rename to {name}', {Own}::regnamespace)",
                $"select format('alter function %s rename to {name}', oid::regprocedure) from pg_proc where pronamespace = {Own}",
                $"select format('create function %s.%s({Pick("int", "bigint", "float8")}) returns int immutable return -1', "
                    + $"pronamespace::regnamespace, proname) from pg_proc where pronamespace = {Own}");
        }
    }
}
