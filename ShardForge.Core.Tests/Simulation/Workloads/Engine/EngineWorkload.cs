using ShardForge.Storage;
using ShardForge.Testing;

namespace ShardForge.Tests.Simulation;

/// <summary>A storage engine without a node, in one process after another. Each ends at some point, and the next recovers.</summary>
/// <remarks>It needs no cluster, so it runs before that starts, and brings its own faults.</remarks>
internal sealed class EngineWorkload(Dice dice) : Workload
{
    private const int Processes = 8;

    private readonly EngineSetup _setup = new(dice.Split());
    private readonly Host _host = new(0);
    private EngineWriter[] _writers = [];

    public override IEnumerable<Func<Client, Task>> Roles => [];

    public override Task CheckAsync(ShardForgeCluster db, ISqlSession sql) => Task.CompletedTask;

    public override async Task RunAloneAsync()
    {
        _writers = [.. "abc".Take(_setup.Expires ? 1 : dice.Between(1, 3)).Select(name => new EngineWriter(name, _setup, dice.Split()))];
        for (int number = 1; number <= Processes; number++)
        {
            _setup.Draw();
            _host.DiskLatency = dice.AnyScale(0.2, 10);
            await RunProcessAsync(new($"engine.{number}", _host), isLast: number == Processes);
        }
    }

    private async Task RunProcessAsync(SimulatedProcess process, bool isLast)
    {
        Report.Step($"{process.Name} starts {(_setup.HasLog ? "with" : "without")} a log, and with " +
            $"{(_setup.IsLsm ? _setup.Options : "the in-memory engine")}.");
        TaskCompletionSource ended = new();
        Scheduler.Post(process, TimeSpan.Zero, () => Report.Watch(UseAsync(isLast, End)));

        // Some processes end in their recovery, and most in the middle of a change on the disk.
        int changes = isLast || dice.OneIn(4) ? -1 : dice.Between(1, dice.Pick(8, 60, 200));
        int faultAt = !isLast && dice.OneIn(3) ? dice.Between(1, 60) : -1;
        IDisposable? fault = null;
        using IDisposable trap = Probes.Trap([Probes.Disk], _ =>
        {
            if (--faultAt == 0)
                fault = BreakDisk();
            if (--changes != 0 || !Scheduler.MayPreempt())
                return;
            End();
            Scheduler.Sleep(new(1));
        });
        if (await Task.WhenAny(ended.Task, Task.Delay(World.RecoveryLimit)) != ended.Task)
            Report.Fail($"A call of {process.Name} does not end.");
        process.Kill();
        fault?.Dispose();
        _setup.Disk.Files.EndProcess();
        bool cutsPower = _setup.Disk.NeedsReboot || dice.OneIn(2);
        Report.Step($"{process.Name} {(cutsPower ? "lost power" : "got killed")}.");
        Report.Count("faults");
        if (!cutsPower)
            return;
        _setup.Disk.CutPower();
        Array.ForEach(_writers, static writer => writer.History.NotePowerCut());

        void End() => Scheduler.Post(Scheduler.Director, TimeSpan.Zero, () => ended.TrySetResult());
    }

    // A full disk gets room again, and the engine must then go on.
    private Undo BreakDisk()
    {
        _setup.HasFault = true;
        FileOperationKind? kind = dice.OneIn(2) ? null : dice.Pick(FileOperationKind.Flush, FileOperationKind.Write, FileOperationKind.Open,
            FileOperationKind.FlushDirectory, FileOperationKind.Rename, FileOperationKind.Delete, FileOperationKind.Link);
        Report.Step(kind is null ? "The disk is full." : $"The disk fails a {kind}.");
        IDisposable? fault = kind is { } failing ? _setup.Disk.FailOne(failing) : _setup.Disk.Fill(dice.Pick(0, 3_000, 30_000));
        Scheduler.Post(Scheduler.Director, dice.AnyScale(10, 500), Repair);
        return new(Repair);

        void Repair() => Interlocked.Exchange(ref fault, null)?.Dispose();
    }

    private string? FindUnused(Storage.Lsm.LsmEngine engine)
    {
        OpenFiles.FreeRetired();
        return Leftovers.FindUnused(engine, _setup.Disk.Durability.Unsynced.Visible, EngineSetup.Directory).FirstOrDefault();
    }

    // Another process may have the directory now. Only the SSTables that the last readers let go of may still be deleted.
    private async Task WatchClosedAsync(Task calls)
    {
        SimulatedProcess process = Scheduler.Current.Process;
        Action<FileOperation> watch = operation =>
        {
            if (Scheduler.Current.Process == process && Path.GetDirectoryName(operation.Path) == EngineSetup.Directory
                && operation.Kind is not (FileOperationKind.Look or FileOperationKind.Read or FileOperationKind.Delete))
            {
                Report.Fail($"{process.Name} has closed its engine, but still uses its files: {operation}\n{Environment.StackTrace}");
            }
        };
        _setup.Disk.Files.BeforeOperation += watch;
        await calls;
        await Task.Delay(30);
    }

    private async Task UseAsync(bool isLast, Action end)
    {
        bool isClosing = false;
        await UntilFaultAsync(async () =>
        {
            if (_setup.IsLsm && _setup.Disk.Files.FileExists($"{EngineSetup.Directory}/{EngineMarker.FileName}") && dice.OneIn(3)
                && await StorageEngines.VerifyAsync(_setup.ContextOf(EngineSetup.Directory)) is { IsIntact: false } found
                && !_setup.HasFault)
            {
                Report.Fail($"After a crash, the engine's files count as corrupt: {string.Join(' ', found.Damage)}");
            }

            _setup.Disk.Durability.Inherit();
            IStorageEngine engine = await _setup.OpenAsync(EngineSetup.Directory);
            _setup.Disk.Durability.RequireInheritance();

            // The next record of a redo log promises all earlier ones, also those of a process that was killed.
            if (!_setup.IsLsm && _setup.HasLog)
                _setup.Disk.Durability.RequireFile($"{EngineSetup.Directory}/redo", "has opened its engine");
            foreach (EngineWriter writer in _writers)
                await writer.RecoverAsync(engine);
            Task writes = Task.WhenAll(_writers.Select(writer => UntilFaultAsync(() => writer.RunAsync(dice.Pick(10, 40)))));
            await (isLast || !dice.OneIn(4) ? writes : Task.WhenAny(writes, Task.Delay(dice.AnyScale(1, 100))));
            List<(string, string)> entries = isLast ? EngineState.Read(engine, KeyRange.All) : [];
            await (isLast && (!_setup.HasLog || dice.OneIn(2)) ? engine.FlushAsync() : default);
            bool compacts = isLast && dice.OneIn(3);
            await (compacts ? engine.CompactAsync() : default);

            // An automatic compaction can carry entries into a level that the manual one has passed.
            bool isCompacted = compacts && engine.GetStatistics().Levels.Count(static level => level.Files > 0) <= 1;
            if (isLast && engine is Storage.Lsm.LsmEngine lsm)
                await World.UntilAsync("the engine has deleted the files that it does not use", () => Task.FromResult(FindUnused(lsm)));
            isClosing = true;
            await engine.DisposeAsync();
            await WatchClosedAsync(writes);
            OpenFiles.RequireNone(Scheduler.Current.Process, "has closed its engine");
            for (int left = isLast ? 4 : 0; left > 0; left--)
                await EngineCorruption.CheckAsync(_setup, entries, isCompacted, dice);
        });
        end();

        async Task UntilFaultAsync(Func<Task> work)
        {
            try
            {
                await work();
            }
            catch (Exception error) when ((isClosing && error is ObjectDisposedException) || (_setup.HasFault
                && error is IOException or ShardForgeException and not (CorruptionException or TransactionConflictException)))
            {
                Report.Detail($"gives up: {error.Message}");
            }
        }
    }
}
