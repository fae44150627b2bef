using System.Diagnostics;
using System.Globalization;
using System.Security.Cryptography;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Replication.CatchUp;

/// <summary>Measures how a busy shard on three processes heals: during a snapshot, after an absence, and in a rolling deployment.</summary>
/// <remarks><code>
/// catch-up [--megabytes=200] [--writers=6] [--down=10] [--only=snapshot,return,restart,upgrade] [--released=FOLDER] [--old]
/// </code>
/// The folder has the assemblies of the last release, from which <c>upgrade</c> starts. With <c>--old</c>, all parts run on that release.
/// </remarks>
internal sealed class CatchUpBenchmark(string[] args)
{
    private const double Megabyte = 1_000_000;
    private const long DefaultMoveBytesPerSecond = 64 * 1024 * 1024;

    private static readonly TimeSpan s_pause = TimeSpan.FromSeconds(1.5), s_patience = TimeSpan.FromMinutes(30);

    private CatchUpNode[] _nodes = [];

    private int Rows => (int)(Number("megabytes", 200) * Megabyte / RowWriters.RowBytes);

    private string? Build => args.Contains("--old", StringComparer.Ordinal) ? Text("released") : null;

    public async Task<int> RunAsync()
    {
        string[] parts = (Text("only") ?? "snapshot,return,restart" + (Text("released") is null ? "" : ",upgrade")).Split(',');
        bool Has(string part) => parts.Contains(part, StringComparer.Ordinal);
        if (Has("upgrade") && Text("released") is null)
        {
            await Console.Error.WriteLineAsync("The upgrade needs --released, the folder with the assemblies of the last release.");
            return 2;
        }

        // The snapshot is slowed, so that it outlasts both pauses.
        if (Has("snapshot"))
            await InClusterAsync(Build, Math.Min(DefaultMoveBytesPerSecond, (long)Rows * RowWriters.RowBytes / 30), SnapshotAsync);
        if (Has("return") || Has("restart"))
        {
            await InClusterAsync(Build, DefaultMoveBytesPerSecond, async () =>
            {
                await LoadAsync();
                await (Has("return") ? ReturnAsync() : Task.CompletedTask);
                await (Has("restart") ? RollAsync("restart", Build) : Task.CompletedTask);
            });
        }

        if (Has("upgrade"))
        {
            await InClusterAsync(Text("released"), DefaultMoveBytesPerSecond, async () =>
            {
                await LoadAsync();
                await RollAsync("upgrade", build: null);
            });
        }

        return 0;
    }

    private async Task InClusterAsync(string? build, long moveBytesPerSecond, Func<Task> work)
    {
        string folder = Directory.CreateTempSubdirectory("shardforge-catch-up-").FullName;
        int[] ports = FreePorts.Find(6);
        _nodes = [.. Enumerable.Range(0, 3).Select(number => new CatchUpNode(number, folder, ports, moveBytesPerSecond))];
        try
        {
            Array.ForEach(_nodes, node => node.Start(build));
            foreach (CatchUpNode node in _nodes)
                await UntilReadyAsync(node);
            await QueryAsync("create table if not exists t (id int primary key, body bytea)");
            await work();
            if (await QueryAsync($"select count(*) = {Rows} from t where length(body) = {RowWriters.RowBytes}") is not true)
                throw new InvalidDataException("The table has lost rows.");
        }
        finally
        {
            Array.ForEach(_nodes, static node => node.Dispose());
            Directory.Delete(folder, recursive: true);
        }
    }

    private async Task SnapshotAsync()
    {
        CatchUpNode late = _nodes[2];
        await late.StopAsync();
        await LoadAsync();
        await using RowWriters writers = StartWriters(_nodes[..2]);
        late.Start(Build);
        await late.AskAsync();
        await UntilAsync("a snapshot begins", () => Task.FromResult(late.Snapshots > 0));
        foreach (bool pausesLeader in (bool[])[false, true])
        {
            string leader = "";
            await UntilAsync("there is a leader", async () => (leader = (await _nodes[0].AskAsync()).Leader).Length > 0);
            await _nodes[..2].First(node => node.Name == leader == pausesLeader).PauseAsync(s_pause);
            long resumed = Stopwatch.GetTimestamp();
            TimeSpan wait = await UntilAsync("writes resume", () => Task.FromResult(writers.HasWrittenSince(resumed)));
            Console.WriteLine($"During a snapshot, writes resume {wait.TotalSeconds:F2} s after a pause of the "
                + $"{(pausesLeader ? "leader" : "other follower")}{((await late.AskAsync()).IsReady ? ", but the copy had ended" : "")}.");
            await Task.Delay(TimeSpan.FromSeconds(2));
        }

        long bytes = writers.Bytes;
        TimeSpan ready = await UntilReadyAsync(late);
        Console.WriteLine($"Snapshots until the node is ready, beside one election: {late.Snapshots}. It took {ready.TotalSeconds:F0} s "
            + $"more, while the writers made {Rate(writers.Bytes - bytes, ready):F1} MB/s.");
    }

    private async Task ReturnAsync()
    {
        CatchUpNode away = _nodes[2];
        await away.StopAsync();
        CatchUpNode[] present = _nodes[..2];
        long[] before = Array.ConvertAll(present, static node => node.WrittenBytes);
        int snapshots = away.Snapshots;
        RowWriters writers = StartWriters(present);
        await using (writers)
            await UntilAsync("a third is rewritten", () => Task.FromResult(writers.Bytes >= (long)Rows * RowWriters.RowBytes / 3));
        long follower = present.Select((node, i) => node.WrittenBytes - before[i]).Min();
        away.Start(Build);
        TimeSpan ready = await UntilReadyAsync(away);
        Console.WriteLine($"A node that missed {writers.Bytes / Megabyte:F0} MB of rows is ready after {ready.TotalSeconds:F1} s and "
            + $"{away.Snapshots - snapshots} snapshots. It has written {(double)away.WrittenBytes / writers.Bytes:F2} bytes for each; "
            + $"the follower that stayed has written {(double)follower / writers.Bytes:F2}.");
    }

    private async Task RollAsync(string what, string? build)
    {
        await using RowWriters writers = StartWriters(_nodes);
        TimeSpan down = TimeSpan.FromSeconds(Number("down", 10));
        await Task.Delay(down);
        long bytes = writers.Bytes;
        await Task.Delay(down);
        Console.WriteLine($"Before the rolling {what}, the writers make {Rate(writers.Bytes - bytes, down):F1} MB/s.");
        foreach (CatchUpNode node in _nodes)
        {
            int snapshots = node.Snapshots;
            writers.TakeLongestGap();
            await node.StopAsync();
            await Task.Delay(down);
            bytes = writers.Bytes;
            node.Start(build);
            TimeSpan ready = await UntilReadyAsync(node);
            Console.WriteLine($"  {node.Name} is ready after {ready.TotalSeconds:F1} s and {node.Snapshots - snapshots} snapshots, beside "
                + $"{Rate(writers.Bytes - bytes, ready):F1} MB/s. The longest stall was {writers.TakeLongestGap().TotalSeconds:F2} s.");
        }
    }

    private RowWriters StartWriters(CatchUpNode[] nodes) => new(Number("writers", 6), Rows, [.. nodes.Select(static node => node.Port)]);

    private async Task LoadAsync()
    {
        const int RowsPerCopy = 2_000;
        for (int first = 0; first < Rows; first += RowsPerCopy)
        {
            await RetryAsync(async connection =>
            {
                await using NpgsqlBinaryImporter copy = await connection.BeginBinaryImportAsync("copy t from stdin (format binary)");
                copy.Timeout = s_patience;
                for (int id = first; id < Math.Min(Rows, first + RowsPerCopy); id++)
                    await copy.WriteRowAsync(CancellationToken.None, id, RandomNumberGenerator.GetBytes(RowWriters.RowBytes));
                await copy.CompleteAsync();
            });
        }
    }

    private async Task<object?> QueryAsync(string text)
    {
        object? result = null;
        await RetryAsync(async connection =>
        {
            await using NpgsqlCommand command = new(text, connection);
            result = await command.ExecuteScalarAsync();
        });
        return result;
    }

    private Task<TimeSpan> RetryAsync(Func<NpgsqlConnection, Task> work) => UntilAsync("a statement succeeds", async () =>
    {
        try
        {
            await using NpgsqlConnection connection = RowWriters.Connect(_nodes[0].Port);
            await connection.OpenAsync();
            await work(connection);
            return true;
        }
        catch (NpgsqlException error) when (error.IsTransient
            || error.SqlState is PostgresErrorCodes.StatementCompletionUnknown or PostgresErrorCodes.UniqueViolation)
        {
            // A duplicate key shows that an attempt whose outcome was unknown has committed.
            return error.SqlState == PostgresErrorCodes.UniqueViolation;
        }
    });

    private static Task<TimeSpan> UntilReadyAsync(CatchUpNode node) =>
        UntilAsync($"{node.Name} is ready", async () => (await node.AskAsync()).IsReady);

    private static async Task<TimeSpan> UntilAsync(string what, Func<Task<bool>> condition)
    {
        long begun = Stopwatch.GetTimestamp();
        while (!await condition())
        {
            if (Stopwatch.GetElapsedTime(begun) > s_patience)
                throw new TimeoutException($"After {s_patience.TotalMinutes} minutes, it is still not true that {what}.");
            await Task.Delay(50);
        }

        return Stopwatch.GetElapsedTime(begun);
    }

    private static double Rate(long bytes, TimeSpan time) => bytes / Megabyte / time.TotalSeconds;

    private string? Text(string name) =>
        Array.Find(args, each => each.StartsWith($"--{name}=", StringComparison.Ordinal))?[(name.Length + 3)..];

    private int Number(string name, int otherwise) => Text(name) is { } text ? int.Parse(text, CultureInfo.InvariantCulture) : otherwise;
}
