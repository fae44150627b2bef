using System.Diagnostics;
using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql;

/// <summary>Measures PL/pgSQL and triggers in ShardForge and in PostgreSQL. Each workload is one statement over TCP.</summary>
/// <remarks><code>
/// routines [--rows=100000] [--runs=3] [--nodes=1]
/// </code>
/// The loops without tables make 50 rounds for each row. A line has the medians of the runs after one that warms up. The ratios are
/// PostgreSQL's time divided by ShardForge's.
/// </remarks>
internal static class RoutineBenchmark
{
    private const string Setup = """
        create table items (id int primary key, n int);
        create table audited (id int primary key, n int);
        create table audit (id bigserial primary key, at timestamptz default now(), who text, operation text, item jsonb);
        create function arithmetic(rounds int) returns bigint language plpgsql as $$
            declare total bigint := 0;
            begin
                for i in 1..rounds loop
                    if i % 3 = 0 then total := total + i; else total := total - 1; end if;
                end loop;
                return total;
            end $$;
        create function twice(n int) returns int language plpgsql as 'begin return 2 * n; end';
        create function calls(rounds int) returns bigint language plpgsql as
            'declare total bigint := 0; begin for i in 1..rounds loop total := total + twice(i); end loop; return total; end';
        create function inserts(rounds int) returns void language plpgsql as
            'begin for i in 1..rounds loop insert into items values (i, i); end loop; end';
        create function lookups(rounds int) returns void language plpgsql as
            'declare v int; begin for i in 1..rounds loop select n into v from items where id = i; end loop; end';
        create function guarded(rounds int) returns void language plpgsql as $$
            begin
                for i in 1..rounds loop
                    begin
                        update items set n = n + 1 where id = i;
                    exception when check_violation then null;
                    end;
                end loop;
            end $$;
        create function record_change() returns trigger language plpgsql as
            'begin insert into audit (who, operation, item) values (current_user, tg_op, to_jsonb(new)); return null; end';
        create trigger recording after insert or update on audited for each row execute function record_change()
        """;

    public static async Task<int> RunAsync(string[] args)
    {
        int Option(string name, int otherwise) =>
            args.LastOrDefault(arg => arg.StartsWith($"--{name}=", StringComparison.Ordinal)) is { } given
            ? int.Parse(given.Split('=', 2)[1], CultureInfo.InvariantCulture) : otherwise;
        (int rows, int nodes, int runs) = (Option("rows", 100_000), Option("nodes", 1), Option("runs", 3));
        using PostgresProcesses? postgres = PostgresProcesses.TryStart(nodes);
        if (postgres is null)
        {
            Console.WriteLine("PostgreSQL is not installed.");
            return 1;
        }

        using NodeProcesses cluster = await NodeProcesses.StartAsync(nodes);
        await MeasureAsync(cluster, Setup);
        await MeasureAsync(postgres, Setup);
        (string Name, string Before, string Statement)[] workloads =
        [
            ("loop", "select", $"select arithmetic({50 * rows})"),
            ("function calls", "select", $"select calls({10 * rows})"),
            ("inserts in a loop", "truncate items", $"select inserts({rows})"),
            ("lookups in a loop", "select", $"select lookups({rows})"),
            ("exception blocks", "select", $"select guarded({rows})"),
            ("audit trigger", "truncate audited, audit", $"insert into audited select i, i from generate_series(1, {rows}) i"),
        ];
        Console.WriteLine("workload            ShardForge s   PostgreSQL s   ratio   ratio of CPU time");
        foreach ((string name, string before, string statement) in workloads)
        {
            (double Seconds, double Cpu) ours = await MedianAsync(cluster, before, statement, runs);
            (double Seconds, double Cpu) theirs = await MedianAsync(postgres, before, statement, runs);
            Console.WriteLine(
                $"{name,-19} {ours.Seconds,12:F2} {theirs.Seconds,14:F2} "
                + $"{theirs.Seconds / ours.Seconds,7:F2} {theirs.Cpu / ours.Cpu,19:F2}");
        }

        return 0;
    }

    private static async Task<(double Seconds, double Cpu)> MedianAsync(SqlServers servers, string before, string statement, int runs)
    {
        List<(double Seconds, double Cpu)> all = [];
        for (int run = 0; run <= runs; run++)
        {
            await MeasureAsync(servers, before);
            all.Add(await MeasureAsync(servers, statement));
        }

        return (all.Skip(1).Select(static each => each.Seconds).Order().ElementAt(runs / 2),
            all.Skip(1).Select(static each => each.Cpu).Order().ElementAt(runs / 2));
    }

    private static async Task<(double Seconds, double Cpu)> MeasureAsync(SqlServers servers, string statement)
    {
        await using NpgsqlConnection connection = new(servers.ConnectionString());
        await connection.OpenAsync();
#pragma warning disable CA2100 // The statements are those above.
        await using NpgsqlCommand command = new(statement, connection) { CommandTimeout = 0 };
#pragma warning restore CA2100
        (TimeSpan cpu, long begun) = (servers.CpuTime, Stopwatch.GetTimestamp());
        await command.ExecuteNonQueryAsync();
        return (Stopwatch.GetElapsedTime(begun).TotalSeconds, (servers.CpuTime - cpu).TotalSeconds);
    }
}
