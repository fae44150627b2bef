using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql;

/// <summary>Measures the CPU time that ShardForge and PostgreSQL need to load a schema, one statement at a time over TCP.</summary>
/// <remarks><code>
/// schema [--tables=1000] [--runs=3] [--nodes=1] [--transaction]
/// </code>
/// Each run loads the same tables into a new schema and keeps the earlier ones, so the lines show whether DDL slows down as the catalog
/// grows. The first run includes the JIT compilation of a new process. With <c>--transaction</c>, a run is one transaction.
/// </remarks>
internal static class SchemaBenchmark
{
    public static async Task<int> RunAsync(string[] args)
    {
        int Option(string name, int otherwise) =>
            args.LastOrDefault(arg => arg.StartsWith($"--{name}=", StringComparison.Ordinal)) is { } given
            ? int.Parse(given.Split('=', 2)[1], CultureInfo.InvariantCulture) : otherwise;
        (int tables, int nodes) = (Option("tables", 1_000), Option("nodes", 1));
        using PostgresProcesses? postgres = PostgresProcesses.TryStart(nodes, "max_locks_per_transaction=4096");
        if (postgres is null)
        {
            Console.WriteLine("PostgreSQL is not installed.");
            return 1;
        }

        using NodeProcesses cluster = await NodeProcesses.StartAsync(nodes);
        Console.WriteLine("tables before   statements   ShardForge s   PostgreSQL s   ratio");
        for (int run = 0; run < Option("runs", 3); run++)
        {
            string[] statements = [.. StatementsOf($"app{run}", tables)];
            if (args.Contains("--transaction"))
                statements = ["begin", .. statements, "commit"];
            (double ours, double theirs) = (await MeasureAsync(cluster, statements), await MeasureAsync(postgres, statements));
            Console.WriteLine($"{run * tables,13:N0} {statements.Length,12:N0} {ours,14:F2} {theirs,14:F2} {theirs / ours,7:F2}");
        }

        return 0;
    }

    private static async Task<double> MeasureAsync(SqlServers servers, string[] statements)
    {
        await using NpgsqlConnection connection = new(servers.ConnectionString());
        await connection.OpenAsync();
        TimeSpan before = servers.CpuTime;
        foreach (string statement in statements)
        {
#pragma warning disable CA2100 // The statements are generated below.
            await using NpgsqlCommand command = new(statement, connection);
#pragma warning restore CA2100
            await command.ExecuteNonQueryAsync();
        }

        return (servers.CpuTime - before).TotalSeconds;
    }

    /// <summary>Generates a schema as an ORM's migrations write it: tables with their indexes first, and foreign keys last.</summary>
    private static IEnumerable<string> StatementsOf(string schema, int tables)
    {
        yield return $"create role {schema}_user";
        yield return $"create schema {schema}";
        yield return $"set search_path = {schema}";
        yield return "create type status as enum ('draft', 'active', 'archived')";
        yield return "create table accounts (id bigint generated always as identity primary key, email text not null unique)";
        for (int i = 0; i < tables; i++)
        {
            yield return $$"""
                create table t{{i}} (
                    id bigserial primary key, account_id bigint not null, parent_id bigint, code varchar(40) not null unique,
                    title text not null default '', status status not null default 'draft', amount numeric(12, 2) check (amount >= 0),
                    is_public boolean not null default false, details jsonb default '{}', created_at timestamptz not null default now(),
                    updated_at timestamptz, deleted_at timestamptz)
                """;
            yield return $"create index t{i}_account on t{i} (account_id, created_at) where deleted_at is null";
            yield return $"create index t{i}_parent on t{i} (parent_id)";
            yield return $"comment on table t{i} is 'The records of kind {i}'";
            yield return $"grant select, insert, update, delete on t{i} to {schema}_user";
            if (i % 10 == 0)
                yield return $"create view v{i} as select t.id, t.title, a.email from t{i} t join accounts a on a.id = t.account_id";
        }

        for (int i = 0; i < tables; i++)
        {
            yield return $"alter table t{i} add foreign key (account_id) references accounts";
            if (i % 2 == 1)
                yield return $"alter table t{i} add foreign key (parent_id) references t{i / 2} on delete cascade";
        }
    }
}
