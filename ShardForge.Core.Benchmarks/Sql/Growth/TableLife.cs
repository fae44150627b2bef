using System.Text.Json;
using ShardForge.Benchmarks.Sql.Servers;
using static ShardForge.Benchmarks.Sql.Growth.GrowthOptions;

namespace ShardForge.Benchmarks.Sql.Growth;

/// <summary>One table from its load to its restore. Each step is measured, and the rows are checked after each failure.</summary>
/// <param name="nodes">The number of nodes.</param>
/// <param name="bytes">The size of the table.</param>
/// <param name="updates">How many rows are updated while a slot is read.</param>
/// <param name="folder">
/// Where the data and the finished steps stay if the run fails, so that the next one goes on from there. With null, nothing stays.
/// </param>
internal sealed class TableLife(int nodes, long bytes, int updates, string? folder)
{
    private const int FewUpdates = 1_000;
    private const string Slot = "mirror", HistoryWindow = "history.window", LastStep = "check the restore";

    private readonly UpdateRound _withSlot = new(updates, Seed: 1);
    private readonly UpdateRound _beforeBackup = new(FewUpdates, Seed: 2), _beforeKill = new(FewUpdates, Seed: 3);
    private readonly string? _record = folder is null ? null : $"{folder}.json";
    private List<LifeStep> _steps = [];

    public async Task<IReadOnlyList<LifeStep>> RunAsync()
    {
        Console.WriteLine($"{"step",-22} {"seconds",8} {"CPU s",8} {"MB read",10} {"MB written",10} {"MiB memory",10} {"MB disk",10}");
        if (File.Exists(_record))
            _steps = JsonSerializer.Deserialize<List<LifeStep>>(await File.ReadAllTextAsync(_record))!;
        _steps.ForEach(Print);
        if (_steps.Count == 0)
            DeleteData();
        if (!IsDone(LastStep))
        {
            using NodeProcesses cluster = await NodeProcesses.StartInAsync(folder, nodes, ("ScrubBytesPerSecond", "none"));
            await LiveAsync(cluster);
        }

        DeleteData();
        return _steps;
    }

    private static void Print(LifeStep step)
    {
        StepCost cost = step.Cost;
        Console.WriteLine($"{step.Name,-22} {cost.Seconds,8:F1} {cost.CpuSeconds,8:F1} {cost.Read / 1e6,10:N1} {cost.Written / 1e6,10:N1} "
            + $"{cost.MemoryBytes / Mebibyte,10:N0} {cost.DiskBytes / 1e6,10:N0}");
    }

    private static async Task KillAsync(NodeProcesses cluster, int node)
    {
        cluster.Processes[node].Kill();
        await cluster.Processes[node].WaitForExitAsync();
    }

    private static async Task StartAsync(NodeProcesses cluster, int node)
    {
        await cluster.ReplaceAsync(node);
        await StepCost.UntilAsync(
            async () => (await cluster.AskAllAsync(NodeCalls.Line(NodeCalls.IsHealthy))).All(static it => it == 1),
            "The cluster does not become healthy.");
    }

    private async Task LiveAsync(NodeProcesses cluster)
    {
        GrowingTable table = new(cluster, (int)(bytes / GrowingTable.RowBytes));
        string backups = Path.Combine(cluster.Folder, "backup");
        int last = nodes - 1;

        await StepAsync("load", grows: true, () => table.LoadAsync(), before: () => table.CreateAsync());
        await StepAsync("index", grows: true, () => table.ExecuteAsync(GrowingTable.CreateIndex));
        await StepAsync("updates with a slot", grows: false, () => UpdateWithSlotAsync(table), before: async () =>
        {
            await table.ExecuteAsync(
                "select pg_drop_replication_slot(slot_name) from pg_replication_slots",
                $"drop publication if exists {Slot}",
                "delete from marks");
            await table.CreateSlotAsync(Slot);
        });
        await StepAsync("full backup", grows: true, () => AskAsync(NodeCalls.Backup, backups));
        await StepAsync("incremental backup", grows: false, () => AskAsync(NodeCalls.Backup, backups), before: async () =>
        {
            await table.UpdateAsync(_beforeBackup);
            await StepCost.SettleAsync(cluster);
        });
        if (nodes > 1)
        {
            await StepAsync("replace a node", grows: true, () => StartAsync(cluster, last), before: async () =>
            {
                await KillAsync(cluster, last);
                Directory.Delete(cluster.DirectoryOf(last), recursive: true);
            });
            await StepAsync("check the new node", grows: true, () => CheckAsync(_withSlot, _beforeBackup));
        }

        await StepAsync("restart after a kill", grows: false, () => StartAsync(cluster, last), before: async () =>
        {
            await table.UpdateAsync(_beforeKill);
            await KillAsync(cluster, last);
        });
        await StepAsync("check the restart", grows: true, () => CheckAsync(_withSlot, _beforeBackup, _beforeKill));

        // The space comes back when the history window has passed the drop.
        await StepAsync("drop", grows: true, before: () => AskAsync(NodeCalls.Set, $"{HistoryWindow}=00:00:02"), step: async () =>
        {
            await table.ExecuteAsync("drop table if exists t");
            await StepCost.UntilAsync(
                async () => (await cluster.AskAllAsync(NodeCalls.Line(NodeCalls.StoredBytes))).Max() < bytes / 20,
                "The table's space is not freed.");
        });
        await StepAsync(
            "restore", grows: true, () => AskAsync(NodeCalls.Restore, backups), before: () => AskAsync(NodeCalls.Reset, HistoryWindow));
        await StepAsync(LastStep, grows: true, () => table.CheckAsync([_withSlot, _beforeBackup], NodeCalls.RestoredDatabase));

        Task AskAsync(string call, string argument) => cluster.AskAsync(0, NodeCalls.Line(call, argument));

        // A query reads only one replica, so the others are compared with it.
        async Task CheckAsync(params UpdateRound[] rounds)
        {
            await table.CheckAsync(rounds);
            if (nodes > 1)
                await cluster.AskAsync(last, NodeCalls.Line(NodeCalls.Verify));
        }

        async Task StepAsync(string name, bool grows, Func<Task> step, Func<Task>? before = null)
        {
            if (IsDone(name))
                return;
            await (before?.Invoke() ?? Task.CompletedTask);
            _steps.Add(new LifeStep(name, grows, await StepCost.MeasureAsync(cluster, step)));
            Print(_steps[^1]);
            if (_record is not null)
                await File.WriteAllTextAsync(_record, JsonSerializer.Serialize(_steps));
        }
    }

    private async Task UpdateWithSlotAsync(GrowingTable table)
    {
        Task<long> reading = table.ReadSlotAsync(Slot);
        await table.UpdateAsync(_withSlot);
        await table.MarkAsync(Slot);
        long sent = await reading;
        if (sent < table.CountChanges(_withSlot) || sent > updates)
            throw new InvalidOperationException($"The slot has sent {sent} of {updates} updates.");
        await table.DropSlotAsync(Slot);
    }

    private bool IsDone(string step) => _steps.Exists(done => done.Name == step);

    private void DeleteData()
    {
        if (Directory.Exists(folder))
            Directory.Delete(folder, recursive: true);
    }
}
