using System.Data.Common;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.Planning;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Transactions that mix writes, their own DDL and savepoints give PostgreSQL's answers, and commit the same rows.</summary>
/// <remarks><c>SHARDFORGE_SEED</c> selects the statements, and <c>SHARDFORGE_STATEMENTS</c> their number.</remarks>
[Category("Seeded")]
[Category("Slow")]
public sealed class OwnDdlTests
{
    private const string Setup = """
        drop table if exists c, p, q cascade;
        create table p (id int primary key, code int constraint codes unique, n int default 0);
        create table c (id int primary key, p int constraint to_id references p, code int constraint to_code references p (code), n int);
        insert into p select i, i from generate_series(1, 4) i;
        create or replace function bump() returns trigger language plpgsql as 'begin new.n := coalesce(new.n, 0) + 1; return new; end';
        create or replace function add_child(int, int) returns void language plpgsql as 'begin insert into c (id, p) values ($1, $2); end'
        """;

    private const string Rows = "select 'p' || p::text from p union all select 'c' || c::text from c";

    // Each # is a small number, and @ a new id.
    private static readonly string[] s_writes =
    [
        "insert into c (id, p) values (@, #)", "insert into c (id, p) values (@, #)", "insert into c (id, code) values (@, #)",
        "insert into c (id, p, code, n) values (@, #, #, #)", "select count(add_child(@, #))", "insert into p (id, code) values (#, #)",
        "insert into p (id, code) values (#, #) on conflict (id) do update set n = p.n + 1", "delete from p where id = #",
        "delete from c", "delete from c where p = #", "update p set id = # where id = #", "update p set code = # where id = #",
        "update p set n = n + 1 where id = #", "update c set p = # where p = #", "select n from p where id = # for update",
        "select id from p where code = # for key share", "select count(*) from c where p = #", "set constraints all deferred",
        "set constraints all immediate", Rows,
    ];

    private static readonly string[] s_definitions =
    [
        "alter table c drop constraint if exists to_id", "alter table c drop constraint if exists to_code",
        "alter table c add constraint to_id foreign key (p) references p",
        "alter table c add constraint to_id foreign key (p) references p on delete cascade on update cascade not valid",
        "alter table c add constraint to_id foreign key (p) references p deferrable initially deferred",
        "alter table c add constraint to_code foreign key (code) references p (code) on delete set null deferrable",
        "alter table c drop constraint to_id; delete from c; delete from p where id = #; "
            + "alter table c add constraint to_id foreign key (p) references p",
        "alter table c drop constraint to_code; delete from c; update p set code = code + 10; "
            + "alter table c add constraint to_code foreign key (code) references p (code)",
        "alter table c validate constraint to_id", "alter table p drop constraint codes cascade",
        "alter table p add constraint codes unique (code)",
        "alter table p add constraint codes unique (code) deferrable initially deferred",
        "alter table p drop constraint p_pkey cascade; alter table p add primary key (id)", "truncate c", "truncate p cascade",
        "reindex table p", "create index if not exists by_p on c (p)", "drop index if exists by_p",
        "alter table p alter n type numeric using n + 1", "alter table p alter id type bigint",
        "alter table c alter p type int using p + 0",
        "alter table p drop n; alter table p add n int default 7", "alter table c add constraint small check (p < 4)",
        "alter table c drop constraint if exists small", "alter table p disable trigger all", "alter table p enable trigger all",
        "create or replace trigger bump before insert or update on p for each row execute function bump()",
        "drop trigger if exists bump on p", "alter table p rename to q; alter table q rename to p",
        "alter table p add constraint apart exclude using btree (code with =)", "alter table p drop constraint if exists apart",
    ];

    [TestCase(1)]
    [TestCase(3)]
    public async Task Generated_transactions_match_PostgreSQL(int nodes)
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
        int seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int given) ? given : nodes;
        int count = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_STATEMENTS"), out given) ? given : 900;
        Random random = new(seed);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes });
        await using DbConnection ours = await cluster[0].Sql.OpenConnectionAsync(), theirs = postgres!.Connect();
        List<string> history = [], differences = [];
        for (int id = 0; id < count;)
        {
            history.Clear();
            int known = differences.Count;
            await RunAsync(Setup);
            await RunAsync($"begin isolation level {Pick(["read committed", "read committed", "repeatable read", "serializable"])}");
            await RunAsync("savepoint marked");
            for (int end = id + 30; id < end && differences.Count == known; id++)
            {
                string statement = random.Next(20) switch
                {
                    0 => "savepoint marked",
                    1 => "rollback to marked",
                    < 8 => Pick(s_definitions),
                    _ => Pick(s_writes),
                };
                statement = string.Concat(
                    statement.Select(each => each switch { '#' => $"{random.Next(1, 6)}", '@' => $"{id}", _ => $"{each}" }));
                bool isGuarded = !statement.EndsWith("marked", StringComparison.Ordinal);
                if (isGuarded)
                    await RunAsync("savepoint step");
                if (!await RunAsync(statement))
                    await RunAsync("rollback to step");
            }

            await RunAsync("commit");
            await RunAsync(Rows);
        }

        Assert.That(differences, Is.Empty, $"SHARDFORGE_SEED={seed}\n{string.Join("\n\n", differences.Take(5))}");

        string Pick(string[] choices) => choices[random.Next(choices.Length)];

        async Task<bool> RunAsync(string statement)
        {
            (Outcome actual, Outcome expected) = (await Outcome.OfAsync(ours, statement), await Outcome.OfAsync(theirs, statement));
            if (Describe(actual) != Describe(expected))
            {
                differences.Add($"{string.Join(";\n", history.Skip(1))};\n{statement}: {Describe(actual)} {actual.Error?.Message}, "
                    + $"but PostgreSQL: {Describe(expected)} {expected.Error?.Message}");
            }

            if (expected.Error is null && !statement.EndsWith(" step", StringComparison.Ordinal))
                history.Add(statement);
            return expected.Error is null && actual.Error is null;
        }

        // If a statement has two faults, either may be reported.
        static string Describe(Outcome outcome) => outcome.Error is not null ? "error"
            : string.Join(' ', outcome.ToString().Split('\n').Skip(1).Order(StringComparer.Ordinal));
    }
}
