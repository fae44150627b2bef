using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql;

/// <summary>Measures the server's CPU time for what a service with a role for each tenant sends, in ShardForge and in PostgreSQL.</summary>
/// <remarks><code>
/// tenants [--roles=2000] [--tables=500]
/// </code>
/// Each workload runs three times. The first run includes the compilation of the code that it needs.
/// </remarks>
internal static class TenantBenchmark
{
    private const int Rows = 20_000, Runs = 3;

    // The first of the statements with which Npgsql 10 loads its types.
    private const string Types = """
        SELECT ns.nspname, t.oid, t.typname, t.typtype, t.typnotnull, t.elemtypoid
        FROM (
            SELECT typ.oid, typ.typnamespace, typ.typname, typ.typtype, typ.typrelid, typ.typnotnull, typ.relkind,
                elemtyp.oid AS elemtypoid, elemtyp.typname AS elemtypname, elemcls.relkind AS elemrelkind,
                CASE WHEN elemproc.proname='array_recv' THEN 'a' ELSE elemtyp.typtype END AS elemtyptype
            FROM (
                SELECT typ.oid, typnamespace, typname, typrelid, typnotnull, relkind,
                    CASE WHEN proc.proname='array_recv' THEN 'a' ELSE typ.typtype END AS typtype,
                    CASE WHEN proc.proname='array_recv' THEN typ.typelem WHEN typ.typtype='r' THEN rngsubtype
                        WHEN typ.typtype='m' THEN (SELECT rngtypid FROM pg_range WHERE rngmultitypid = typ.oid)
                        WHEN typ.typtype='d' THEN typ.typbasetype END AS elemtypoid
                FROM pg_type AS typ LEFT JOIN pg_class AS cls ON (cls.oid = typ.typrelid)
                LEFT JOIN pg_proc AS proc ON proc.oid = typ.typreceive LEFT JOIN pg_range ON (pg_range.rngtypid = typ.oid)
            ) AS typ
            LEFT JOIN pg_type AS elemtyp ON elemtyp.oid = elemtypoid LEFT JOIN pg_class AS elemcls ON (elemcls.oid = elemtyp.typrelid)
            LEFT JOIN pg_proc AS elemproc ON elemproc.oid = elemtyp.typreceive
        ) AS t JOIN pg_namespace AS ns ON (ns.oid = typnamespace)
        WHERE typtype IN ('b', 'r', 'm', 'e', 'd') OR (typtype = 'c' AND relkind='c')
            OR (typtype = 'p' AND typname IN ('record', 'void', 'unknown'))
            OR (typtype = 'a' AND (elemtyptype IN ('b', 'r', 'm', 'e', 'd') OR (elemtyptype = 'p' AND elemtypname IN ('record', 'void'))
                OR (elemtyptype = 'c' AND elemrelkind='c')))
        ORDER BY CASE WHEN typtype IN ('b', 'e', 'p') THEN 0 WHEN typtype = 'c' THEN 1 WHEN typtype = 'r' THEN 2 WHEN typtype = 'm' THEN 3
            WHEN typtype = 'd' AND elemtyptype <> 'a' THEN 4 WHEN typtype = 'a' THEN 5 WHEN typtype = 'd' AND elemtyptype = 'a' THEN 6 END
        """;

    public static async Task<int> RunAsync(string[] args)
    {
        int Option(string name, int otherwise) =>
            args.LastOrDefault(arg => arg.StartsWith($"--{name}=", StringComparison.Ordinal)) is { } given
            ? int.Parse(given.Split('=', 2)[1], CultureInfo.InvariantCulture) : otherwise;
        (int roles, int tables) = (Option("roles", 2_000), Option("tables", 500));
        using PostgresProcesses? postgres = PostgresProcesses.TryStart(1);
        if (postgres is null)
        {
            Console.WriteLine("PostgreSQL is not installed.");
            return 1;
        }

        using NodeProcesses node = await NodeProcesses.StartAsync(1);
        List<(string Name, double[] Times)> ours = await MeasureAsync(node, roles, tables);
        List<(string Name, double[] Times)> theirs = await MeasureAsync(postgres, roles, tables);
        Console.WriteLine($"{"ms of CPU",-34}{"first run",10}{"PostgreSQL",12}{"last run",10}{"PostgreSQL",12}");
        foreach (((string name, double[] our), (_, double[] their)) in ours.Zip(theirs))
        {
            Console.WriteLine(string.Create(CultureInfo.InvariantCulture,
                $"{name,-34}{our[0],10:0.000}{their[0],12:0.000}{our[^1],10:0.000}{their[^1],12:0.000}"));
        }

        return 0;
    }

    private static async Task<List<(string Name, double[] Times)>> MeasureAsync(SqlServers servers, int roles, int tables)
    {
        await using NpgsqlConnection admin = new(servers.ConnectionString());
        await admin.OpenAsync();
        await RunAsync(admin, "create role service login noinherit");
        foreach (int[] some in Enumerable.Range(0, roles).Chunk(100))
        {
            await RunAsync(admin, string.Concat(some.Select(static i => $"create role tenant{i};"))
                + $"grant {string.Join(", ", some.Select(static i => $"tenant{i}"))} to service");
        }

        foreach (int[] some in Enumerable.Range(0, tables).Chunk(50))
            await RunAsync(admin, string.Concat(some.Select(static i => $"create table t{i} (id int primary key, name text, n int);")));
        await RunAsync(admin, $"""
            create table notes (id int primary key, tenant name);
            insert into notes select i, 'tenant' || i % {roles} from generate_series(1, {Rows}) i;
            alter table notes enable row level security;
            create policy own on notes using (pg_has_role(tenant, 'member'));
            grant select on notes to public
            """);
        await RunAsync(admin, "analyze");
        await using NpgsqlConnection service = new($"{servers.ConnectionString()};Username=service");
        await service.OpenAsync();

        List<(string Name, double[] Times)> results = [];
        await AddAsync("set role", 20_000, i => RunAsync(service, $"set role tenant{i * 7 % roles}"));
        await AddAsync("policy as a tenant, 20,000 rows", 60, _ => RunAsync(service, "select count(*) from notes"));
        await RunAsync(service, "reset role");
        await AddAsync("policy as the service, 20,000 rows", 60, _ => RunAsync(service, "select count(*) from notes"));
        await AddAsync("Npgsql's query for types", 200, _ => RunAsync(service, Types));
        await AddAsync("a new data source", 60, async _ =>
        {
            await using NpgsqlDataSource source = NpgsqlDataSource.Create(servers.ConnectionString());
            await using NpgsqlConnection connection = await source.OpenConnectionAsync();
        });
        if (servers is NodeProcesses)
            await RunAsync(service, "set enable_catalog_result = off");
        await AddAsync("the query without catalog_result", 200, _ => RunAsync(service, Types));
        return results;

        async Task AddAsync(string name, int count, Func<int, Task> work)
        {
            double[] times = new double[Runs];
            for (int run = 0; run < Runs; run++)
            {
                TimeSpan before = servers.CpuTime;
                for (int i = 0; i < count; i++)
                    await work(i);
                times[run] = (servers.CpuTime - before).TotalMilliseconds / count;
            }

            results.Add((name, times));
        }
    }

    private static async Task RunAsync(NpgsqlConnection connection, string text)
    {
        await using NpgsqlCommand command = new(text, connection);
        await using NpgsqlDataReader reader = await command.ExecuteReaderAsync();
    }
}
