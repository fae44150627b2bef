using System.Diagnostics;
using ShardForge.Benchmarks.Sql.Servers;
using static ShardForge.Benchmarks.Sql.Growth.GrowthOptions;

namespace ShardForge.Benchmarks.Sql.Growth;

/// <summary>Measures whether jobs on one large table cost what they change, on one node and on PostgreSQL.</summary>
/// <remarks><code>
/// growth [--megabytes=1000] [--memory=256] [--only=load,count,analyze,slot,backup,updates,split,key]
/// </code></remarks>
internal sealed class GrowthBenchmark(string[] args)
{
    private const int BusyShards = 40, CountRuns = 7, NarrowBodyBytes = 20;
    private const long DefaultWriteBufferBytes = 256 * Mebibyte, ReferenceBytes = 1_000 * Megabyte;

    private readonly GrowthOptions _options = new(args);
    private bool _hasMissed;

    private int Rows => _options.Number("megabytes", 1_000) * (int)(Megabyte / GrowingTable.RowBytes);

    private long Bytes => (long)Rows * GrowingTable.RowBytes;

    private int Mebibytes => _options.Number("memory", 256);

    /// <returns>0 if every figure is within its limit.</returns>
    public async Task<int> RunAsync()
    {
        if (!_options.AreSound((10 * Bytes) + (1_000 * Megabyte), "megabytes", "memory", "only"))
            return 2;
        Console.WriteLine($"{Rows:N0} rows of 1 KB with one random index, and {Mebibytes} MiB of memory");
        Console.WriteLine($"{"",-58} {"ShardForge",10} {"PostgreSQL",10} {"limit",8}");
        if (((string[])["load", "count", "analyze", "slot", "backup"]).Any(_options.Wants))
            await MeasureTableAsync();
        if (_options.Wants("updates"))
            await MeasureUpdatesAsync();
        if (_options.Wants("split"))
            await MeasureSplitAsync();
        if (_options.Wants("key"))
            await MeasurePrimaryKeyAsync();
        return _hasMissed ? 1 : 0;
    }

    // The products take turns, so that neither loses CPU time to the other.
    private static async Task<(T Ours, T? Theirs)> OnBothAsync<T>(SqlServers ours, SqlServers? theirs, Func<SqlServers, Task<T>> measure)
        where T : class => (await measure(ours), theirs is null ? null : await measure(theirs));

    private Task<NodeProcesses> StartNodeAsync(params (string, string)[] settings) => NodeProcesses.StartInAsync(
        folder: null, count: 1, [("MemoryBytes", $"{Mebibytes}MiB"), ("ScrubBytesPerSecond", "none"), .. settings]);

    private PostgresProcesses? TryStartPostgres() =>
        PostgresProcesses.TryStart(count: 1, $"shared_buffers={Mebibytes}MB", "max_wal_size=1GB", "wal_level=logical");

    private async Task<StepCost> LoadAsync(SqlServers servers)
    {
        GrowingTable table = new(servers, Rows);
        await table.CreateAsync();
        await table.ExecuteAsync(GrowingTable.CreateIndex);
        return await StepCost.MeasureAsync(servers, () => table.LoadAsync());
    }

    private async Task MeasureTableAsync()
    {
        using NodeProcesses node = await StartNodeAsync();
        using PostgresProcesses? postgres = TryStartPostgres();
        (StepCost ours, StepCost? theirs) = await OnBothAsync(node, postgres, LoadAsync);
        Print("load: bytes written for each byte of rows", (double)ours.Written / Bytes, (double?)theirs?.Written / Bytes, most: 6);
        Print("load: CPU, divided by PostgreSQL's", ours.CpuSeconds / theirs?.CpuSeconds, theirs: null, most: 2.5);
        Print("load: peak of disk, divided by the data", (double)ours.DiskBytes / Bytes, (double?)theirs?.DiskBytes / Bytes, most: 2.5);
        if (_options.Wants("count"))
        {
            double? speed = postgres is null ? null : await TimeCountAsync(postgres) / await TimeCountAsync(node);
            Print("count(*): speed, divided by PostgreSQL's", speed, theirs: null, least: 0.8);
        }

        if (_options.Wants("analyze"))
        {
            PrintShare("analyze", most: 0.2, await OnBothAsync(node, postgres, servers =>
                StepCost.MeasureAsync(servers, () => new GrowingTable(servers, Rows).ExecuteAsync("analyze t"), settles: false)));
        }

        if (_options.Wants("slot"))
            PrintShare("a slot one row behind", most: 0.2, await OnBothAsync(node, postgres, servers => ReadSlotAsync(servers, 1)));
        if (_options.Wants("backup"))
            PrintShare("a backup of one row", most: 0.2, (await BackUpOneRowAsync(node), null));
        if (_options.Wants("slot"))
        {
            PrintShare($"a slot {Rows / 10:N0} updates behind", most: 0.5,
                await OnBothAsync(node, postgres, servers => ReadSlotAsync(servers, Rows / 10)));
        }
    }

    private async Task<double> TimeCountAsync(SqlServers servers)
    {
        GrowingTable table = new(servers, Rows);
        if (servers is PostgresProcesses)
            await table.ExecuteAsync("vacuum t");
        double best = double.MaxValue;
        for (int run = 0; run < CountRuns; run++)
        {
            long begun = Stopwatch.GetTimestamp();
            await table.CountAsync();
            best = Math.Min(best, Stopwatch.GetElapsedTime(begun).TotalSeconds);
        }

        return best;
    }

    private async Task<StepCost> ReadSlotAsync(SqlServers servers, int updates)
    {
        GrowingTable table = new(servers, Rows);
        string slot = $"behind_{updates}";
        await table.CreateSlotAsync(slot);
        await table.UpdateAsync(updates);
        await table.MarkAsync(slot);
        await StepCost.SettleAsync(servers);
        StepCost cost = await StepCost.MeasureAsync(servers, () => table.ReadSlotAsync(slot), settles: false);
        await table.DropSlotAsync(slot);
        return cost;
    }

    private async Task<StepCost> BackUpOneRowAsync(NodeProcesses node)
    {
        string backup = NodeCalls.Line(NodeCalls.Backup, Path.Combine(node.Folder, "backup"));
        await node.AskAsync(0, backup);
        await new GrowingTable(node, Rows).UpdateAsync(1);
        await StepCost.SettleAsync(node);
        return await StepCost.MeasureAsync(node, () => node.AskAsync(0, backup), settles: false);
    }

    // One shard gets the write buffer of one among forty. A smaller table gets a smaller one, so that the proportions stay.
    private async Task MeasureUpdatesAsync()
    {
        using NodeProcesses node = await StartNodeAsync(("ShardCount", "1"));
        using PostgresProcesses? postgres = TryStartPostgres();
        await OnBothAsync(node, postgres, LoadAsync);
        long buffer = DefaultWriteBufferBytes / BusyShards * Math.Min(Bytes, ReferenceBytes) / ReferenceBytes;
        node.Set("StorageResources__WriteBufferBytes", $"{buffer}");
        await node.RestartAsync();
        (StepCost ours, StepCost? theirs) = await OnBothAsync(
            node, postgres, servers => StepCost.MeasureAsync(servers, () => new GrowingTable(servers, Rows).UpdateAsync(Rows / 2)));
        Print("random updates among forty busy shards: written per byte",
            2.0 * ours.Written / Bytes, 2.0 * theirs?.Written / Bytes, most: 12);
    }

    private async Task MeasureSplitAsync()
    {
        using NodeProcesses node = await StartNodeAsync(("ShardCount", "1"));
        await LoadAsync(node);
        long shards = 0;
        StepCost cost = await StepCost.MeasureAsync(node, async () =>
        {
            await node.AskAsync(0, NodeCalls.Line(NodeCalls.Set, $"shard.max-bytes={Bytes / 5}"));
            await StepCost.UntilAsync(
                async () => (shards = await node.AskAsync(0, NodeCalls.Line(NodeCalls.Shards))) >= 8, "The shard is not split.");
        });
        Print($"one shard becomes {shards}: bytes written for each byte", (double)cost.Written / Bytes, theirs: null, most: 2);
    }

    // As after pg_restore, the process has done nothing but the load.
    private async Task MeasurePrimaryKeyAsync()
    {
        using NodeProcesses node = await StartNodeAsync();
        using PostgresProcesses? postgres = TryStartPostgres();
        (StepCost ours, StepCost? theirs) = await OnBothAsync(node, postgres, async servers =>
        {
            GrowingTable table = new(servers, Rows);
            await table.CreateAsync(hasKey: false);
            await table.LoadAsync(NarrowBodyBytes);
            await StepCost.SettleAsync(servers);
            return await StepCost.MeasureAsync(
                servers, () => table.ExecuteAsync("alter table only t add constraint t_pkey primary key (id)"));
        });
        Print("add primary key, narrow rows: CPU, divided by PostgreSQL's", ours.CpuSeconds / theirs?.CpuSeconds, theirs: null, most: 6);
    }

    private void PrintShare(string what, double most, (StepCost Ours, StepCost? Theirs) cost) =>
        Print($"{what}: share of the table read", (double)cost.Ours.Read / Bytes, (double?)cost.Theirs?.Read / Bytes, most);

    private void Print(string what, double? ours, double? theirs, double? most = null, double? least = null)
    {
        bool isMissed = ours > most || ours < least;
        _hasMissed |= isMissed;
        string limit = most is null ? $">= {least}" : $"<= {most}";
        string verdict = ours is null ? "needs PostgreSQL" : isMissed ? "missed" : "";
        Console.WriteLine($"{what,-58} {ours,10:F3} {theirs,10:F3} {limit,8}  {verdict}");
    }
}
