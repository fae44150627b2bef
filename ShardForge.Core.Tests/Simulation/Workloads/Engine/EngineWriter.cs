using System.Buffers;
using ShardForge.Common;
using ShardForge.Storage;
using static ShardForge.Tests.Simulation.EngineState;

namespace ShardForge.Tests.Simulation;

/// <summary>Makes every kind of call of an engine, on keys that only it writes, and compares each answer with its history.</summary>
internal sealed class EngineWriter(char name, EngineSetup setup, Dice dice)
{
    private readonly EngineHistory _history = new();
    private readonly List<(IStorageSnapshot Snapshot, EngineState State, long At)> _snapshots = [];
    private readonly List<(string Directory, EngineState State)> _checkpoints = [];
    private readonly int _keys = dice.Pick(12, 100, 600), _valueBytesMax = dice.Pick(8, 100, 600), _largeOneIn = dice.Pick(0, 200);
    private readonly string _stem = name + new string('-', dice.Pick(0, 0, 20, 200));
    private IStorageEngine _engine = null!;
    private int _files;

    public EngineHistory History => _history;

    public KeyRange Range => KeyRange.Prefix(Bytes($"{name}"));

    private EngineState Present => _history.Present;

    /// <summary>Checks an engine that has just been opened, and the checkpoints of the one before.</summary>
    public async Task RecoverAsync(IStorageEngine engine)
    {
        _snapshots.Clear();
        _history.Recover(Read(_engine = engine, Range), setup.Now);
        while (_checkpoints is [var (directory, state), ..])
        {
            await using (IStorageEngine copy = await setup.OpenAsync(directory))
            {
                if (!Read(copy, Range).SequenceEqual(state.At(setup.Now)))
                    Report.Fail($"The checkpoint {directory} does not have the keys of its moment.");
            }

            _checkpoints.RemoveAt(0);
            setup.Disk.Files.DeleteDirectory(directory);
        }
    }

    public async Task RunAsync(int steps)
    {
        // Each process has its own weights.
        Func<Task>[] kinds = [WriteAsync, WriteAsync, WriteRunAsync, ReadAsync, TransactAsync, IngestAsync, MaintainAsync];
        Func<Task>[] mix = [.. kinds.SelectMany(kind => Enumerable.Repeat(kind, dice.Pick(0, 1, 1, 4))), WriteAsync, ReadAsync];
        for (; steps > 0; steps--)
        {
            try
            {
                setup.PassTime();
                await dice.Pick(mix)();
            }
            catch (OverloadedException) when (setup.HasFault)
            {
                await Task.Delay(dice.Between(1, 60));
            }

            await Task.Delay(dice.OneIn(4) ? 1 : 0);
        }
    }

    // Keys with a suffix are versions, and the part before the suffix has a fixed length.
    private string KeyOf(int number) => setup.SuffixBytes > 0
        ? $"{_stem}{number / 3:0000}{new string('v', setup.SuffixBytes - 1)}{number % 3}"
        : $"{_stem}{number / 3:0000}{new string('\0', number % 3)}";

    private string AnyKey() => KeyOf(dice.Below(_keys));

    private string? AnyValue() => dice.OneIn(4) ? null
        : dice.OneIn(3) ? new string((char)dice.Below(256), dice.Below(_valueBytesMax))
        : dice.Letters(dice.Below(dice.OneIn(_largeOneIn) ? 70_000 : _valueBytesMax));

    private (string Start, string End) AnyBounds()
    {
        int first = dice.Below(_keys);
        return (KeyOf(first), KeyOf(first + dice.Pick(1, 3, 10, _keys)));
    }

    private async Task ChangeAsync(
        string what, EngineState next, StorageDurability durability, Func<ValueTask> write, bool isInTables = false)
    {
        Report.Detail($"{name} {what}, {durability}");
        _history.Begin(next);
        try
        {
            await write();
        }
        catch (Exception error) when (error is OverloadedException or TransactionConflictException or OperationCanceledException)
        {
            _history.Refuse();
            throw;
        }

        if (isInTables || (setup.HasLog && durability == StorageDurability.Flushed))
            _history.NoteDurable();
        else if (setup.HasLog)
            _history.NoteLogged();
    }

    private Task WriteAsync() => WriteAsync([.. Enumerable.Range(0, dice.Pick(1, 1, 4, 30)).Select(_ => AnyKey())], dice.OneIn(8));

    // Keys that arrive in order get SSTables of their own, which compactions then move.
    private Task WriteRunAsync() =>
        WriteAsync([.. Enumerable.Range(dice.Below(_keys), dice.Pick(10, 80)).Select(KeyOf)], deletesRange: false);

    private Task WriteAsync(string[] keys, bool deletesRange)
    {
        (StorageBatch batch, EngineState next, int rangeAt) = (new(), Present, deletesRange ? dice.Below(keys.Length) : -1);
        string? value = null;
        foreach ((int i, string key) in keys.Index())
        {
            next = next.With(key, value = AnyValue(), setup.Expiry);
            if (value is null)
                batch.Delete(Bytes(key));
            else
                batch.Put(Bytes(key), Bytes(value));
            if (i == rangeAt && AnyBounds() is var (start, end))
            {
                batch.DeleteRange(Bytes(start), Bytes(end));
                next = next.Without(start, end);
            }
        }

        StorageDurability durability = dice.OneIn(3) ? StorageDurability.Flushed : StorageDurability.Buffered;
        return ChangeAsync($"writes {batch.Count} operations", next, durability, () =>
            batch.Count > 1 || durability == StorageDurability.Buffered ? _engine.WriteAsync(batch, durability)
            : value is null ? _engine.DeleteAsync(Bytes(keys[0])) : _engine.PutAsync(Bytes(keys[0]), Bytes(value)));
    }

    // The first committer wins, and nobody else loses.
    private async Task TransactAsync()
    {
        await using IStorageTransaction transaction = await _engine.BeginTransactionAsync();
        EngineState seen = Present;
        string[] others = dice.OneIn(2) ? [AnyKey(), AnyKey()] : [];
        await (others.Length > 0 ? WriteAsync(others, deletesRange: false) : Task.CompletedTask);
        (EngineState next, bool conflicts) = (Present, false);
        for (int left = dice.Pick(1, 3, 20); left > 0; left--)
        {
            (string key, string? value) = (AnyKey(), AnyValue());
            await (value is null ? transaction.DeleteAsync(Bytes(key)) : transaction.PutAsync(Bytes(key), Bytes(value)));
            (seen, next) = (seen.With(key, value, setup.Expiry), next.With(key, value, setup.Expiry));
            conflicts |= others.Contains(key);
            key = dice.Pick(key, AnyKey());
            Compare(key, await transaction.GetAsync(Bytes(key)), seen.Get(key, setup.Now));
        }

        Walk(transaction.Scan, seen, setup.Now);
        if (dice.OneIn(5))
        {
            await transaction.RollbackAsync();
            return;
        }

        try
        {
            await ChangeAsync("commits", next, StorageDurability.Flushed, () => transaction.CommitAsync());
            if (conflicts)
                Report.Fail("A transaction of the engine has committed, although another write has changed its key.");
        }
        catch (TransactionConflictException) when (conflicts)
        {
            Report.Count("engine conflicts");
        }
    }

    private async Task IngestAsync()
    {
        if (_engine is not ILsmEngine lsm)
            return;
        (EngineState next, int number, List<string> paths) = (Present, dice.Below(_keys), []);
        setup.Disk.Files.CreateDirectory("/load");
        for (int files = dice.Between(1, 3); files > 0; files--)
        {
            paths.Add($"/load/{name}{++_files}.table");
            using LsmTableWriter table = new(paths[^1], setup.Options, setup.Disk.Files, setup.SuffixBytes, setup);
            for (int left = dice.Pick(1, 5, 40); left > 0; left--, number += dice.Between(1, 3))
            {
                string? value = AnyValue();
                next = next.With(KeyOf(number), value, setup.Expiry);
                if (value is null)
                    table.Delete(Bytes(KeyOf(number)));
                else
                    table.Put(Bytes(KeyOf(number)), Bytes(value));
            }

            // The versions of a key stay in one file.
            number += 3;
            table.Finish();
        }

        // Files that were made elsewhere are copied here, which does not fsync them.
        paths = dice.OneIn(2) ? paths : paths.ConvertAll(MoveByCopy);
        await ImpatientlyAsync(token => ChangeAsync($"ingests {string.Join(' ', paths)}", next, StorageDurability.Flushed,
            () => lsm.IngestAsync(dice.Some(paths, paths.Count), token), isInTables: true));
        paths.ForEach(setup.Disk.Files.Delete);
    }

    private string MoveByCopy(string path)
    {
        using (IFile source = setup.Disk.Files.Open(path, FileOpenMode.Read))
        {
            using IFile copy = setup.Disk.Files.Open($"{path}.copy", FileOpenMode.CreateNew);
            byte[] bytes = new byte[source.Length];
            copy.Write(bytes.AsSpan(0, source.Read(bytes, 0)), 0);
        }

        setup.Disk.Files.Delete(path);
        return $"{path}.copy";
    }

    private Task MaintainAsync() => ImpatientlyAsync(async token =>
    {
        (int choice, (string start, string end)) = (dice.Below(6), AnyBounds());
        Report.Detail($"{name} maintains the engine in way {choice}");
        if (choice < 2)
        {
            await _engine.FlushAsync(token);
            _history.NoteDurable();
        }
        else if (choice < 4)
        {
            KeyRange range = dice.Pick(KeyRange.All, KeyRange.Between(Bytes(start), Bytes(end)));
            await (_engine is ILsmEngine lsm && dice.OneIn(2) ? lsm.CompactAsync(range, new Progress<StorageCompactionProgress>(), token)
                : _engine.CompactAsync(range, token));
        }
        else if (choice == 4 && _checkpoints.Count == 0)
        {
            string directory = $"/checkpoint-{name}{++_files}";
            await _engine.CheckpointAsync(directory, token);
            setup.Disk.Durability.RequireCopy("has made a checkpoint", directory);
            _checkpoints.Add((directory, Present));
        }
        else
        {
            _engine.Scrub(static _ => { }, token);
            Survey();
        }
    });

    // Every key is in exactly one cell of a sample, so two cells are the same or apart.
    private void Survey()
    {
        if (_engine.GetStatistics().OpenSnapshots is var open && _engine is ILsmEngine && open < _snapshots.Count)
            Report.Fail($"The engine counts {open} snapshots, but one writer alone has {_snapshots.Count}.");
        if (_engine is not IRangeSampler sampler)
            return;
        (string Start, string? End)[] cells = [.. sampler.Sample([Bytes($"{name}")], count: 20, new(dice.Below(int.MaxValue))).Drawn
            .Select(static cell => (Start: Text(cell.Start), End: cell.End is null ? null : Text(cell.End)))
            .Where(static cell => cell.Start != cell.End).Distinct().OrderBy(static cell => cell.Start, StringComparer.Ordinal)];
        foreach (((string start, string? end), (string next, _)) in cells.Zip(cells.Skip(1)))
        {
            if (string.CompareOrdinal(start, end) > 0 || string.CompareOrdinal(end, next) > 0)
                Report.Fail($"A sample of the engine has a cell from {start} to {end}, and the next begins at {next}.");
        }
    }

    private async Task ImpatientlyAsync(Func<CancellationToken, Task> work)
    {
        using CancellationTokenSource patience = new(dice.OneIn(4) ? dice.AnyScale(1, 10) : Timeout.InfiniteTimeSpan);
        await (dice.OneIn(20) ? patience.CancelAsync() : Task.CompletedTask);
        try
        {
            await work(patience.Token);
        }
        catch (OperationCanceledException) when (patience.IsCancellationRequested)
        {
            Report.Detail($"{name} has given up");
        }
    }

    private async Task ReadAsync()
    {
        if (dice.OneIn(3))
            _snapshots.Add((_engine.CreateSnapshot(), Present, setup.Now));
        if (_snapshots.Count > 2 || (_snapshots.Count > 0 && dice.OneIn(4)))
        {
            int ended = dice.Below(_snapshots.Count);
            _snapshots[ended].Snapshot.Dispose();
            _snapshots.RemoveAt(ended);
        }

        (IStorageSnapshot? snapshot, EngineState state, long at) = (null, Present, setup.Now);
        if (_snapshots.Count > 0 && dice.OneIn(2))
            (snapshot, state, at) = dice.Pick(_snapshots);
        string[] keys = [.. Enumerable.Range(0, dice.Pick(1, 4, 30)).Select(_ => AnyKey())];
        byte[]?[] values = await _engine.GetManyAsync([.. keys.Select(static key => (ReadOnlyMemory<byte>)Bytes(key))], snapshot);
        foreach ((string key, byte[]? value) in keys.Zip(values))
            Compare(key, value, state.Get(key, at));
        Compare(keys[0], await _engine.GetAsync(Bytes(keys[0])), Present.Get(keys[0], setup.Now));
        foreach (string key in keys.Take(setup.SuffixBytes))
        {
            ArrayBufferWriter<byte> value = new();
            bool isFound = _engine.TryGetVersion(Bytes(key), setup.SuffixBytes, new byte[setup.SuffixBytes], value, snapshot);

            // Versions are written in any order here, so the lookup may find any that is not too new (R26).
            string[] due = [.. "012".Where(each => each >= key[^1]).Select(each => state.Get(key[..^1] + each, at)).OfType<string>()];
            if (isFound ? !due.Contains(Text(value.WrittenSpan)) : due.Length > 0)
                Report.Fail($"The engine finds none of the {due.Length} versions from the key {key} on, or another one.");
        }

        Walk(range => _engine.Scan(range, new() { Snapshot = snapshot }), state, at);
    }

    private static void Compare(string key, byte[]? found, string? due)
    {
        if ((found is null ? null : Text(found)) != due)
            Report.Fail($"The engine has {found?.Length ?? -1} bytes for the key {key}, and not its {due?.Length ?? -1}.");
    }

    // An iterator seeks and turns around at random. Once a move has failed, only a seek gives it a position again.
    private void Walk(Func<KeyRange, IStorageIterator> scan, EngineState state, long at)
    {
        (string start, string end) = dice.OneIn(2) ? AnyBounds() : ($"{name}", $"{(char)(name + 1)}");
        List<(string Key, string Value)> due =
            [.. state.At(at).Where(each => string.CompareOrdinal(each.Key, start) >= 0 && string.CompareOrdinal(each.Key, end) < 0)];
        using IStorageIterator iterator = scan(KeyRange.Between(Bytes(start), Bytes(end)));
        (int place, int move, string steps) = (-1, 0, "");
        for (int left = dice.Pick(5, 60); left > 0; left--)
        {
            string target = AnyKey();
            (bool isFound, place) = move switch
            {
                0 => (iterator.MoveNext(), place + 1),
                1 => (iterator.MovePrevious(), place - 1),
                2 => (iterator.SeekFirst(), 0),
                3 => (iterator.SeekLast(), due.Count - 1),
                4 => (iterator.Seek(Bytes(target)), due.FindIndex(each => string.CompareOrdinal(each.Key, target) >= 0)),
                _ => (iterator.SeekForPrevious(Bytes(target)), due.FindLastIndex(each => string.CompareOrdinal(each.Key, target) <= 0)),
            };
            steps += move;
            if ((isFound ? (Text(iterator.Key), Text(iterator.Value)) : default) != due.ElementAtOrDefault(place))
            {
                Report.Fail($"After the moves {steps} from {start} to {end}, an iterator is at " +
                    $"{(isFound ? Text(iterator.Key) : "no key")} in place of {due.ElementAtOrDefault(place).Key}, or has another value.");
            }

            move = !isFound ? dice.Between(2, 5) : move < 2 && !dice.OneIn(6) ? move : dice.Pick(0, 1, dice.Below(6));
        }
    }
}
