using System.Buffers;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Compaction;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>
/// Serves an engine's reads. Each read enters an epoch (a long-lived one takes a reference instead), gets the read state, then reads the
/// sequence number, and then searches.
/// </summary>
internal sealed class ReadPath(LsmEnvironment environment, LsmContents contents, CompactionScheduler compactions)
{
    private readonly LsmCounters _counters = environment.Counters;
    private readonly SnapshotList _snapshots = environment.Snapshots;
    private readonly ScanCursorPool _cursors = new();
    private readonly bool _hasColdStorage = environment.Shared.Cold is not null;

    public bool TryGet(ReadOnlySpan<byte> key, IBufferWriter<byte> value, IStorageSnapshot? snapshot)
    {
        ArgumentNullException.ThrowIfNull(value);
        StorageArguments.CheckKey(key);
        using ReadState? held = HoldIfCold();
        using ReadEpoch epoch = ReadEpoch.Enter();
        ReadState state = held ?? contents.CurrentState();
        _counters.CountRead();
        return state.TryGet(key, SequenceOf(snapshot), value);
    }

    public bool TryGetVersion(
        ReadOnlySpan<byte> key, int suffixBytes, Span<byte> suffix, IBufferWriter<byte> value, IStorageSnapshot? snapshot)
    {
        ArgumentNullException.ThrowIfNull(value);
        StorageArguments.CheckVersion(key, suffixBytes, suffix);
        using ReadState? held = HoldIfCold();
        using ReadEpoch epoch = ReadEpoch.Enter();
        ReadState state = held ?? contents.CurrentState();

        // A scan for changes reads each of them once, at a snapshot. A compaction would cost it more than it saves.
        if (_counters.CountRead() % ReadPressure.ReadsBetweenLooks == 0 && snapshot is null)
            compactions.NoteReads();
        ulong sequence = SequenceOf(snapshot);
        if (suffixBytes > 0 && suffixBytes == contents.SuffixBytes && key.Length > suffixBytes)
        {
            LsmVersionRead read = state.TryGetVersion(key, sequence, suffix, value);
            if (read != LsmVersionRead.NeedsMerge)
                return read == LsmVersionRead.Found;
        }

        return TryGetVersionByMerge(key, suffixBytes, snapshot, suffix, value);
    }

    /// <summary>See <see cref="IMultiVersionGet"/>.</summary>
    public void GetVersions(ByteList keys, int suffixBytes, ByteList values, Span<int> found)
    {
        using ReadState? held = HoldIfCold();
        using ReadEpoch epoch = ReadEpoch.Enter();
        ReadState state = held ?? contents.CurrentState();
        _counters.CountReads(keys.Count);
        if (suffixBytes > 0 && suffixBytes == contents.SuffixBytes)
            state.GetVersions(keys, SequenceOf(snapshot: null), values, found);
        else
            found.Fill(IMultiVersionGet.Unknown);
    }

    /// <summary>Reads many keys from one read state at one sequence number, in key order for block locality.</summary>
    public ValueTask<byte[]?[]> GetManyAsync(
        IStorageEngine engine, IReadOnlyList<ReadOnlyMemory<byte>> keys, IStorageSnapshot? snapshot, CancellationToken cancellationToken)
    {
        environment.ThrowIfDisposed();
        ArgumentNullException.ThrowIfNull(keys);
        (ReadOnlyMemory<byte> Key, int Place)[] sorted = new (ReadOnlyMemory<byte>, int)[keys.Count];
        for (int index = 0; index < sorted.Length; index++)
        {
            StorageArguments.CheckKey(keys[index].Span);
            sorted[index] = (keys[index], index);
        }

        Array.Sort(sorted, static (left, right) => left.Key.Span.SequenceCompareTo(right.Key.Span));
        ReadState state = contents.AcquireState();
        MultiKeyRead read;
        try
        {
            read = new MultiKeyRead(environment, sorted, state, SequenceOf(snapshot));
        }
        catch
        {
            state.Release();
            throw;
        }

        return read.RunAsync(engine, cancellationToken);
    }

    public IStorageIterator Scan(KeyRange range, StorageScanOptions? options)
    {
        environment.ThrowIfDisposed();
        ReadState state = contents.AcquireState();
        try
        {
            return new LsmIterator(environment, _cursors, range, state, SequenceOf(options?.Snapshot), options);
        }
        catch
        {
            state.Release();
            throw;
        }
    }

    public IStorageSnapshot CreateSnapshot()
    {
        environment.ThrowIfDisposed();
        return _snapshots.Add(() => Volatile.Read(ref contents.VisibleSequence));
    }

    // A read that blocks on a cold SSTable leaves its epoch meanwhile, so it needs a reference.
    private ReadState? HoldIfCold() => _hasColdStorage && DeferredReads.Current is null ? contents.AcquireState() : null;

    private bool TryGetVersionByMerge(
        ReadOnlySpan<byte> key, int suffixBytes, IStorageSnapshot? snapshot, Span<byte> suffix, IBufferWriter<byte> value)
    {
        using IStorageIterator iterator = Scan(KeyRange.From(key.ToArray()), new StorageScanOptions { Snapshot = snapshot });
        ReadOnlySpan<byte> prefix = key[..^suffixBytes];
        if (!iterator.MoveNext() || iterator.Key.Length != key.Length || !iterator.Key.StartsWith(prefix))
            return false;
        iterator.Key[prefix.Length..].CopyTo(suffix);
        value.Write(iterator.Value);
        return true;
    }

    /// <summary>
    /// Returns the sequence number to read at. Must be called after the read state is acquired; see <see cref="ReadState"/>.
    /// </summary>
    private ulong SequenceOf(IStorageSnapshot? snapshot)
    {
        if (snapshot is null)
            return Volatile.Read(ref contents.VisibleSequence);
        if (snapshot is not LsmSnapshot own || own.Owner != _snapshots)
            throw new ArgumentException("The snapshot belongs to another engine.", nameof(snapshot));
        ObjectDisposedException.ThrowIf(own.IsDisposed, typeof(IStorageSnapshot));
        return own.Sequence;
    }
}
