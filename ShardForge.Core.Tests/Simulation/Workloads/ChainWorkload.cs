using System.Security.Cryptography;
using System.Text;
using ShardForge.Backup;
using ShardForge.Backup.Sealing;

namespace ShardForge.Tests.Simulation;

/// <summary>Two clusters in one process use one chain of backups, with changing keys and ranges, and calls that are interrupted.</summary>
/// <remarks>The calls follow each other, so a model knows which are refused, which backups stay, and what each of them restores.</remarks>
internal sealed class ChainWorkload(Dice dice) : Workload
{
    private const string Chain = "chain-1";

    private static readonly int[] s_steps =
        [.. Probes.Names.Where(static site => site.Value.StartsWith("Backup.", StringComparison.Ordinal)).Select(static site => site.Key)];

    private readonly SimulatedStore _store = new(dice.Split(), isFolder: dice.OneIn(2), hasLinks: dice.OneIn(2));
    private readonly KeyRange[] _ranges =
        [KeyRange.All, KeyRange.From("k2"u8.ToArray()), KeyRange.Between("k3"u8.ToArray(), "k6"u8.ToArray())];
    private readonly List<Made> _made = [];
    private readonly List<Source> _sources = [];
    private BackupEncryption?[] _keys = [];

    public override IEnumerable<Func<Client, Task>> Roles => [];

    public override Task CheckAsync(ShardForgeCluster db, ISqlSession sql) => Task.CompletedTask;

    public override async Task RunAloneAsync()
    {
        SimulatedProcess process = new("chains", new(0));
        TaskCompletionSource ended = new();
        Scheduler.Post(process, TimeSpan.Zero, () => Report.Watch(RunAsync(ended)));
        if (await Task.WhenAny(ended.Task, Task.Delay(4 * World.RecoveryLimit)) != ended.Task)
            Report.Fail("A call on a chain of backups does not end.");
        process.Kill();
    }

    // The real derivation is slow on purpose.
    [Hook(typeof(PassphraseWrapper), "Derive")]
    public static byte[] DeriveKey(PassphraseWrapper wrapper, ReadOnlySpan<byte> header) =>
        SHA256.HashData([.. header, .. Encoding.UTF8.GetBytes(wrapper.Passphrase)]);

    private static async Task<bool> IsRefusedAsync<TError>(Func<Task> call)
        where TError : Exception
    {
        try
        {
            await call();
            return false;
        }
        catch (TError error)
        {
            Report.Detail($"is refused: {error.Message}");
            return true;
        }
    }

    private async Task RunAsync(TaskCompletionSource ended)
    {
        _keys = [null, BackupEncryption.FromPassphrase("first"), BackupEncryption.FromPassphrase("second")];
        for (int left = dice.Between(1, 2); left > 0; left--)
            _sources.Add(new(await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = dice.Pick(1, 2) }), []));
        Func<Task>[] steps = [BackUpAsync, BackUpAsync, BackUpAsync, BackUpAsync, PruneAsync, VerifyAsync, RestoreAsync];
        for (int left = 14; left > 0; left--)
            await (_made.Count == 0 ? BackUpAsync() : dice.Pick(steps)());
        await (_made.Count == 0 ? Task.CompletedTask : dice.OneIn(2) ? LoseObjectAsync() : CorruptObjectAsync());
        foreach (Source source in _sources)
            await source.Db.DisposeAsync();
        Scheduler.Post(Scheduler.Director, TimeSpan.Zero, ended.SetResult);
    }

    private async Task WriteAsync(Source source)
    {
        for (int left = dice.Pick(0, 3, 25); left > 0; left--)
        {
            (string key, string value) = ($"k{dice.Below(10)}{dice.Below(4)}", dice.Letters(dice.Pick(0, 10, 900)));
            TimeSpan? life = dice.Pick<TimeSpan?>(null, null, null, TimeSpan.FromDays(1), TimeSpan.FromMilliseconds(5));
            bool deletes = dice.OneIn(4);
            await (deletes ? source.Db.DeleteAsync(key) : source.Db.PutAsync(key, value, new WriteOptions { TimeToLive = life }));
            source.Values.Remove(key);
            if (!deletes && !(life < TimeSpan.FromSeconds(1)))
                source.Values.Add(key, value);
        }

        await Task.Delay(50);
    }

    // Only a full backup may change the cluster or the key or narrow the range, and none may give up the encryption.
    private async Task BackUpAsync()
    {
        Made? last = _made.LastOrDefault();
        (Source source, int key, int range) = (last is null || dice.OneIn(5) ? dice.Pick(_sources) : last.Source,
            last is null || dice.OneIn(5) ? dice.Below(3) : last.Key, last is null || dice.OneIn(5) ? dice.Pick(0, 0, 1, 2) : last.Range);
        bool isFull = dice.OneIn(3);
        bool isWrong = last is not null
            && ((last.Key != 0 && key == 0) || (!isFull && (source != last.Source || key != last.Key || range > last.Range)));
        await WriteAsync(source);
        bool isRefused = await IsRefusedAsync<ConfigurationException>(() => BackUpAsync(source, key, range, isFull, !isWrong));
        if (isRefused != isWrong)
            Report.Fail($"A backup with the key {key} and the range {range} is {(isRefused ? "refused" : "made")} after {last}.");
    }

    private async Task BackUpAsync(Source source, int key, int range, bool isFull, bool mayInterrupt)
    {
        Report.Detail($"backs up cluster {_sources.IndexOf(source)} with the key {key} and the range {range}, full: {isFull}");
        BackupOptions options = new()
        {
            Chain = Chain,
            Full = isFull,
            Encryption = _keys[key],
            Range = _ranges[range],
            BytesPerSecond = dice.Pick(0, 50_000),
            Progress = dice.OneIn(2) ? null : new Progress<BackupProgress>(),
            TableBytesMax = dice.Pick(1_000, 1 << 20),
        };
        BackupInfo? made = null;
        bool isResumed = false;
        while (await InterruptAsync(
            mayInterrupt, async token => made = await _store.AloneAsync(source.Db.BackupAsync(_store, options, token))))
        {
            // A call that was interrupted may have finished its backup. If not, it is mostly made again, while the writes go on.
            if ((made = (await ListAsync()).Find(each => !_made.Exists(known => known.Info.Name == each.Name))) is not null)
                break;
            if (dice.OneIn(3))
                return;
            isResumed = true;
            await WriteAsync(source);
        }

        _made.Add(new(made!, source, key, range,
            [.. source.Values.Where(each => _ranges[range].Contains(Encoding.UTF8.GetBytes(each.Key)))]));
        if (isFull && !made!.IsFull)
            Report.Fail($"The full backup {made.Name} is an incremental one.");
        await (isResumed ? RestoreAsync(_made[^1]) : Task.CompletedTask);
    }

    private async Task<bool> InterruptAsync(bool mayInterrupt, Func<CancellationToken, Task> call)
    {
        using CancellationTokenSource patience = new();
        bool interrupts = mayInterrupt && dice.OneIn(2), isAimed = interrupts && dice.OneIn(2);

        // Nearly all time passes in the store, so some calls are cancelled at a step of their own.
        int passes = dice.Between(1, dice.Pick(30, 150, 600));
        using IDisposable trap = Probes.Trap(isAimed ? s_steps : [], _ =>
        {
            if (--passes == 0)
                Report.Watch(patience.CancelAsync());
        });
        Task running = call(patience.Token);
        if (isAimed)
        {
            bool isCancelled = await IsRefusedAsync<OperationCanceledException>(() => running);
            await Task.Delay(50);
            return isCancelled;
        }

        if (!interrupts || await Task.WhenAny(running, Task.Delay(dice.AnyScale(20, 300))) == running)
        {
            await running;
            return false;
        }

        bool cancels = dice.OneIn(2);
        _store.Outages.Add(cancels ? 0 : 1);
        await (cancels ? patience.CancelAsync() : Task.CompletedTask);
        bool hasFailed =
            await (cancels ? IsRefusedAsync<OperationCanceledException>(() => running) : IsRefusedAsync<IOException>(() => running));
        await Task.Delay(50);
        _store.Outages.Clear();
        return hasFailed;
    }

    private Task<List<BackupInfo>> ListAsync() => Backups.ListAsync(_store, dice.Pick(Chain, null)).ToListAsync().AsTask();

    private async Task PruneAsync()
    {
        BackupRetention retention = new()
        {
            KeepCount = dice.Pick<int?>(null, 0, 1, 2),
            KeepFor = dice.OneIn(2) ? null : dice.AnyScale(50, 3_000),
            Force = dice.OneIn(3),
            Encryption = dice.OneIn(2) ? null : _keys[_made[^1].Key],
        };
        Report.Detail($"prunes with {retention}");

        // A full backup stays, with those that follow it, if one of the limits needs it. So does each cluster's last, unless forced.
        List<Made> fulls = _made.FindAll(static each => each.Info.IsFull);
        Made[] staying = [.. fulls.Where((full, at) => retention is { KeepCount: null, KeepFor: null }
            || fulls.Count - at <= retention.KeepCount || (!retention.Force && fulls.FindLast(each => each.Source == full.Source) == full)
            || (retention.KeepFor is { } age
                && (at == fulls.Count - 1 || fulls[at + 1].Info.Timestamp.Time > _made[^1].Info.Timestamp.Time - age)))];
        int due = _made.RemoveAll(each => !staying.Contains(fulls.FindLast(full => full.Info.Timestamp <= each.Info.Timestamp)));
        if (await _store.AloneAsync(Backups.PruneAsync(_store, Chain, retention)) is var removed && removed != due)
            Report.Fail($"Pruning with {retention} has removed {removed} backups in place of {due}.");
        await VerifyAsync();
    }

    private async Task VerifyAsync()
    {
        List<BackupInfo> listed = await ListAsync();
        if (!listed.Select(static each => (each.Name, each.Problem))
            .SequenceEqual(_made.Select(static each => (each.Info.Name, (string?)null))))
        {
            Report.Fail($"The chain lists {string.Join(' ', listed)} in place of {string.Join(' ', _made)}.");
        }

        BackupVerification found = await _store.AloneAsync(Backups.VerifyAsync(_store, Chain,
            dice.Pick(BackupCheck.Files, BackupCheck.Content), _made.Count == 0 || dice.OneIn(2) ? null : _keys[_made[^1].Key]));
        if (found.IsSound != _made.Count > 0)
            Report.Fail($"The verification of a chain of {_made.Count} backups finds: {string.Join(' ', found.Problems)}");
    }

    private Task RestoreAsync() => RestoreAsync(dice.Pick(_made[^1], dice.Pick(_made)));

    private async Task RestoreAsync(Made backup)
    {
        KeyRange range = dice.Pick(_ranges);
        RestoreOptions options = new()
        {
            Chain = Chain,
            Range = range,
            Encryption = _keys[backup.Key == 0 ? dice.Below(2) : backup.Key],
            AtTimestamp = backup == _made[^1] && dice.OneIn(2) ? null : backup.Info.Timestamp,
            Progress = dice.OneIn(2) ? null : new Progress<BackupProgress>(),
        };
        Report.Detail($"restores {range} of {backup}");
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        if (backup.Key != 0 && !await IsRefusedAsync<ConfigurationException>(
            () => db.RestoreAsync(_store, options with { Encryption = _keys[dice.Pick(0, 3 - backup.Key)] })))
        {
            Report.Fail($"{backup} is restored without its key.");
        }

        // The same call resumes a restore, or begins again if its range was cleared.
        bool mayBeDone = false;
        bool isRefused = await IsRefusedAsync<InvalidOperationException>(async () =>
        {
            while (await InterruptAsync(mayInterrupt: true, token => _store.AloneAsync(db.RestoreAsync(_store, options, token))))
            {
                // A call that was interrupted in its last write may have finished, and then the range is no longer empty.
                mayBeDone = !dice.OneIn(3);
                await (mayBeDone ? Task.CompletedTask : db.DeleteRangeAsync(KeyRange.All).AsTask());
            }
        });
        if (isRefused && !mayBeDone)
            Report.Fail($"A restore of {backup} into an empty cluster is refused.");
        string[] due = [.. backup.Values.Where(each => range.Contains(Encoding.UTF8.GetBytes(each.Key)))
            .Select(static each => $"{each.Key}={each.Value}").Order(StringComparer.Ordinal)];
        List<string> found = await db.ScanAsync(KeyRange.All)
            .Select(static each => $"{Encoding.UTF8.GetString(each.Key)}={Encoding.UTF8.GetString(each.Value)}").ToListAsync();
        if (!found.SequenceEqual(due))
            Report.Fail($"A restore of {backup} has {found.Count} keys, which are not its {due.Length} with their values.");
        if (due.Length > 0 && !await IsRefusedAsync<InvalidOperationException>(() => db.RestoreAsync(_store, options)))
            Report.Fail($"{backup} is restored into a range that has keys.");
    }

    // Whatever is lost, a restore is exact or fails, and the next backup is whole.
    private async Task LoseObjectAsync()
    {
        // A backup that was interrupted just after its manifest has no marker yet, so nobody can miss it.
        Made last = _made[^1];
        await WriteAsync(last.Source);
        await GoOnAsync(isFull: dice.OneIn(4));
        last = _made[^1];
        List<string> names = await _store.ListAsync().Select(static each => each.Name).ToListAsync();
        string lost = dice.Pick(names.FindAll(name => name.Contains(last.Info.Name, StringComparison.Ordinal)) is { Count: > 0 } own
            && dice.OneIn(2) ? own : names);
        Report.Detail($"loses {lost}");
        await _store.DeleteAsync(lost);
        bool isBroken = await IsRefusedAsync<CorruptionException>(() => RestoreExactlyAsync(last));
        if (isBroken && (await Backups.VerifyAsync(_store, Chain, BackupCheck.Files)).IsSound)
            Report.Fail($"After the loss of {lost}, the chain counts as sound, but its newest backup does not restore.");
        await IsRefusedAsync<CorruptionException>(() => Backups.PruneAsync(_store, Chain, new() { KeepCount = 1 }));
        await WriteAsync(last.Source);
        if (await IsRefusedAsync<ShardForgeException>(() => GoOnAsync(isFull: false)))
            await GoOnAsync(isFull: true);
        await RestoreAsync(_made[^1]);

        Task GoOnAsync(bool isFull) => BackUpAsync(last.Source, last.Key, last.Range, isFull, mayInterrupt: false);
    }

    // Pruning keeps the newest full backup that is intact, and a listing leaves out none in silence.
    private async Task CorruptObjectAsync()
    {
        Made victim = dice.Pick(_made[^1], dice.Pick(_made));
        string name = dice.Pick(await _store.ListAsync($"{Chain}/{victim.Info.Name}/").Where(static each => each.Bytes > 0)
            .Select(static each => each.Name).ToListAsync());
        using MemoryStream content = new();
        await using (Stream stored = await _store.OpenReadAsync(name))
            await stored.CopyToAsync(content);
        content.GetBuffer()[dice.Below((int)content.Length)] ^= (byte)(1 << dice.Below(8));
        content.Position = 0;
        Report.Detail($"corrupts {name}");
        await _store.PutAsync(name, content);

        int listed = _made.Count;
        await IsRefusedAsync<ShardForgeException>(async () => listed = (await ListAsync()).Count);
        if (listed != _made.Count)
            Report.Fail($"After the corruption of {name}, {listed} of {_made.Count} backups are listed, without an error.");
        Made last = _made[^1];
        bool isBroken = await IsRefusedAsync<ShardForgeException>(() => RestoreExactlyAsync(last));
        await IsRefusedAsync<ShardForgeException>(async () =>
        {
            if ((await _store.AloneAsync(Backups.VerifyAsync(_store, Chain, BackupCheck.Content, _keys[last.Key]))).IsSound && isBroken)
                Report.Fail($"After the corruption of {name}, the chain counts as sound, but its newest backup does not restore.");
        });

        await IsRefusedAsync<ShardForgeException>(() => _store.AloneAsync(Backups.PruneAsync(_store, Chain, new() { KeepCount = 1 })));
        Made? intact = _made.FindLast(each => each.Info.IsFull && each != victim && each.Source == last.Source);
        if (isBroken && victim.Info.IsFull && intact is not null && await _store.ListAsync($"{Chain}/pruned/")
            .AnyAsync(mark => mark.Name.Contains(intact.Info.Name, StringComparison.Ordinal)))
        {
            Report.Fail($"After the corruption of {name}, pruning has taken {intact}.");
        }
    }

    private async Task RestoreExactlyAsync(Made backup)
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        RestoreInfo restored = await db.RestoreAsync(_store, new() { Chain = Chain, Encryption = _keys[backup.Key] });
        if (restored.Timestamp != backup.Info.Timestamp || await db.ScanAsync(KeyRange.All).CountAsync() != backup.Values.Length)
            Report.Fail($"A restore of the newest state gives {restored.Timestamp}, and not the keys of {backup}.");
    }

    private sealed record Source(ShardForgeCluster Db, Dictionary<string, string> Values);

    /// <summary>A backup. Key 0 is none, and each range contains those with higher numbers.</summary>
    private sealed record Made(BackupInfo Info, Source Source, int Key, int Range, KeyValuePair<string, string>[] Values)
    {
        public override string ToString() => $"{Info.Name} (key {Key}, range {Range})";
    }
}
