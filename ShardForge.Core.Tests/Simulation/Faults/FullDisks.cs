using ShardForge.Metadata.History;

namespace ShardForge.Tests.Simulation;

/// <summary>Disks that fill at any step, and get no more room. Reads must go on, and deleting data must bring writes back.</summary>
internal sealed class FullDisks(Nemesis nemesis)
{
    /// <summary>The reserve and the segments of the log in such a seed, in proportions like the real ones.</summary>
    public const int ReserveBytes = 2 << 20, SegmentBytes = 128 << 10;

    /// <summary>The size from which a transaction is staged, which is a quarter of the reserve as in the product.</summary>
    public const int StagingBytes = ReserveBytes / 4;

    // The ballast has 4 MB, which is more than a node needs to admit puts again.
    private const int Parts = 250, PartBytes = 16_000;

    private const string Load = """
        insert into ballast select g, (select string_agg(md5(g || '/' || i), '') from generate_series(1, 500) i)
        from generate_series(1, 250) g on conflict do nothing
        """;

    private static readonly string?[] s_ways =
        ["drop table if exists ballast", "drop table if exists ballast", "truncate ballast", "delete from ballast", null];

    private readonly World _world = nemesis.World;
    private readonly Dice _dice = nemesis.Dice;

    /// <summary>The limits that keep their real proportion to the reserve, or to a block of the log, which pads each batch.</summary>
    public static Dictionary<string, long> Limits { get; } = new(StringComparer.Ordinal)
    {
        ["StagedPublisher.StepBytesMax"] = ReserveBytes / 64,
        ["DroppedRangeSweeper.LargeBytes"] = ReserveBytes / 2,
        ["NodeLogOptions.LargeBytesPerBatch"] = ReserveBytes / 32,
    };

    public static Task StrikeAsync(Nemesis nemesis) => new FullDisks(nemesis).RunAsync();

    private async Task RunAsync()
    {
        // Every disk must have the ballast and one reserve. Slots, archives and backups keep the space, as the manual says.
        if (!_world.Plan.Has(Setup.Full) || _world.Members.Count is not (1 or 3) || _world.Plan.MixesEngines
            || (_world.Plan.Setups & (Setup.Cold | Setup.Disks | Setup.Upgrade)) != Setup.None
            || _world.Plan.Workloads.Any(static name => name is "slot" or "archive" or "schedule" or "backup"))
            return;
        string? way = _dice.Pick(s_ways);
        await nemesis.UntilDoneAsync(
            _dice.Pick(_world.Serving), "stores the ballast", (db, sql) => way is null ? PutAsync(db) : LoadAsync(sql));

        // Rows that are not published yet can only be dropped.
        if (way == "delete from ballast")
            await Disasters.UntilPublishedAsync(_world);
        await UntilReplicatedAsync();
        await nemesis.AimAsync();

        // One of three nodes may be down, and the others need not all be full.
        Machine[] order = _dice.Some(_world.Members, _world.Members.Count);
        Machine? lost = order.Length == 3 && _dice.OneIn(4) ? order[2] : null;
        Machine[] full = order[.._dice.Pick(order.Length, order.Length, _dice.Between(1, order.Length))];
        full = [.. full.Where(each => each != lost)];

        // One node may have missed some of the load when its disk fills.
        if (order.Length == 3 && _dice.OneIn(3))
        {
            using (nemesis.Begin(Effects.Outage, $"{order[0].Name} falls behind"))
            using (LastingFaults.Cut(nemesis, (from, to) => from == order[0].Host || to == order[0].Host))
                await nemesis.LastAsync();
        }

        using IDisposable fault = nemesis.Begin(Effects.Outage | Effects.FullDisk | Effects.LostHistory,
            $"The disk of {string.Join(" and ", full.Select(static each => each.Name))} stays full"
            + (lost is null ? "" : $", and {lost.Name} is off"));
        IDisposable? down = lost?.CutPower();
        Array.ForEach(full, static machine => machine.Disk.CommitJournal());
        Dictionary<Machine, IDisposable> limits =
            full.ToDictionary(static machine => machine, machine => machine.Disk.Fill(_dice.Pick(0, 100_000, 400_000, 700_000)));

        // The others must serve without a node that waits for a snapshot, unless they have no majority then.
        bool needsAll = lost is not null;
        using CancellationTokenSource over = new();
        Task watching = Task.WhenAll(
            TraceAsync(over.Token), CommitJournalsAsync(full, over.Token), EnlargeAsync(limits, () => needsAll, over.Token));
        Machine[] serving = [.. _world.Serving.Where(each => each != lost)];
        await nemesis.LastAsync();
        await Task.Delay(TimeSpan.FromSeconds(1));
        if (_dice.OneIn(2) && full.Length > 0)
        {
            foreach (Machine machine in _dice.Some(full, _dice.Between(1, full.Length)))
                machine.CutPower().Dispose();
            await nemesis.LastAsync();
        }

        foreach (Machine machine in serving)
            await nemesis.UntilDoneAsync(machine, "logs in and reads", (db, sql) => ReadAsync(db, sql, way is not null), usesWire: true);
        await nemesis.UntilDoneAsync(_dice.Pick(serving), way ?? "deletes the ballast's keys", (db, sql) =>
            way is null ? db.DeleteRangeAsync("ballast/", "ballast0").AsTask() : sql.QueryAsync(way));
        await nemesis.UntilServingAsync(serving);
        down?.Dispose();
        needsAll = true;

        // A shard that takes writes again keeps deleted rows for the history window, even if one of its disks is full.
        if (order.Length == 1 || _world.Plan.HasShortHistory || way is not (null or "delete from ballast"))
        {
            await World.UntilAsync("no disk is full", () => World.FindAsync(full, static machine => machine.CallAsync(
                static node => Task.FromResult(node.Db is { } db ? FindFullDisk(db) : "it is closed"), otherwise: "it does not answer")));
        }

        await over.CancelAsync();
        await watching;
        Array.ForEach([.. limits.Values], static limit => limit.Dispose());
        await nemesis.UntilDoneAsync(serving[0], "drops the ballast", static (_, sql) => sql.QueryAsync("drop table if exists ballast"));
    }

    // A disk that fills before its node has got the ballast can never hold it, and so cannot be part of a majority.
    private async Task UntilReplicatedAsync()
    {
        (Machine Machine, ShardId Shard, LogIndex Index)[] applied = await ReadAppliedAsync();
        await World.UntilAsync("every node has the ballast", () => World.FindAsync(_world.Members, machine => machine.CallAsync(
            node => Task.FromResult(node.Db is { } db && applied.All(wanted =>
                db.Node.Replicas.Any(each => each.Shard == wanted.Shard && each.AppliedIndex >= wanted.Index)) ? null : "it is behind"),
            otherwise: "it does not answer")));
    }

    // A full node that needs a snapshot gets no deletion, and counts as down. Its operator enlarges its volume, as the problem tells them.
    private async Task EnlargeAsync(Dictionary<Machine, IDisposable> limits, Func<bool> isDue, CancellationToken over)
    {
        while (!over.IsCancellationRequested)
        {
            await Task.WhenAny(Task.Delay(TimeSpan.FromSeconds(5), over));
            List<Machine> waiting = [];
            foreach (Machine machine in limits.Keys.ToArray())
            {
                if (await machine.CallAsync(static node => Task.FromResult(node.Db?.GetStatus().ProblemDetails.Any(problem =>
                    problem.Node == node.Db.NodeId && problem.Text.Contains("no room to catch up", StringComparison.Ordinal)) == true)))
                    waiting.Add(machine);
            }

            foreach (Machine machine in waiting.Count > 1 || isDue() ? waiting : [])
            {
                Report.Step($"{machine.Name} has no room for a snapshot, and gets a larger volume.");
                Report.Count("volumes enlarged for a snapshot");
                limits.Remove(machine, out IDisposable? limit);
                limit!.Dispose();
            }
        }
    }

    private async Task<(Machine Machine, ShardId Shard, LogIndex Index)[]> ReadAppliedAsync()
    {
        List<(Machine, ShardId, LogIndex)> applied = [];
        foreach (Machine machine in _world.Members)
        {
            applied.AddRange(await machine.CallAsync(node =>
                Task.FromResult(node.Db?.Node.Replicas.Select(each => (machine, each.Shard, each.AppliedIndex)).ToArray())) ?? []);
        }

        return [.. applied];
    }

    // Without this, a trace does not show where the space has gone.
    private async Task TraceAsync(CancellationToken over)
    {
        for (int seconds = 1; !over.IsCancellationRequested; seconds *= 2)
        {
            foreach (Machine machine in _world.Members)
            {
                string? state = await machine.CallAsync(static node => Task.FromResult(node.Db is { } db ? Describe(db) : null));
                Report.Detail($"has {machine.Disk.DescribeSpace()}. {state}", machine.Name);
            }

            await Task.WhenAny(Task.Delay(TimeSpan.FromSeconds(seconds), over));
        }
    }

    // A simulated disk keeps a deleted file until its directory is fsynced, and a real one only for a moment.
    private static async Task CommitJournalsAsync(Machine[] machines, CancellationToken over)
    {
        while (!over.IsCancellationRequested)
        {
            Array.ForEach(machines, static machine => machine.Disk.CommitJournal());
            await Task.WhenAny(Task.Delay(TimeSpan.FromSeconds(1), over));
        }
    }

    private static string Describe(ShardForgeCluster db) => string.Join(' ', db.Node.Replicas
        .Select(static each => $"Replica {each.Replica} has applied {each.AppliedIndex}, with {each.EngineStatistics?.MemtableBytes >> 10} "
            + $"KiB in memory, {(each.HasStagedWrites ? "staged writes, " : "")}and history from {each.HistoryLimit.Time:mm:ss}.")
        .Concat(db.GetStatus().ProblemDetails.Select(static each => each.Text)));

    private static string? FindFullDisk(ShardForgeCluster db) =>
        db.GetStatus().ProblemDetails.FirstOrDefault(static each => each.Kind == HealthProblemKinds.DiskFull) is not { } problem ? null
            : $"{problem.Text} {db.Node.ClusterState.Holds.Count(static hold => hold.Kind == HoldKind.History)} holds keep history.";

    private static async Task LoadAsync(ISqlSession sql)
    {
        await sql.QueryAsync("create table if not exists ballast (id int primary key, body text)");
        await sql.QueryAsync(Load);
    }

    private static async Task PutAsync(ShardForgeCluster db)
    {
        Random random = new(1);
        for (int i = 0; i < Parts; i++)
            await db.PutAsync($"ballast/{i}", random.GetHexString(PartBytes));
    }

    private static async Task ReadAsync(ShardForgeCluster db, ISqlSession sql, bool isTable)
    {
        if (isTable ? await sql.NumberAsync("select count(*) from ballast") != Parts
            : await sql.NumberAsync("select 1") != 1 || await db.GetStringAsync("ballast/7") is not { Length: PartBytes })
            Report.Fail($"{db.NodeId} does not read the ballast from a full disk.");
    }
}
