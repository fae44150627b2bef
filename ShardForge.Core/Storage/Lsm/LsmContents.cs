using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Wal;

namespace ShardForge.Storage.Lsm;

/// <summary>
/// The data of an engine: the write-ahead log, the active memtable, the immutable memtables that await a flush, the SSTables, and the
/// visible sequence number.
/// </summary>
/// <remarks>
/// Readers take no latch. They get a <see cref="ReadState"/>, which lists the memtables and SSTables of one moment, and then read the
/// visible sequence number. Every change to those lists installs a new state under the gate; the old state is released outside the gate.
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "The state is reference-counted, and is released when it is replaced or closed.")]
internal sealed class LsmContents(LsmEnvironment environment)
{
    private readonly Lock _gate = environment.Gate;
    private readonly VisibleLine _visible = new();

    // Guarded by the gate.
    private readonly List<Memtable> _immutables = [];    // newest first
    private ReadState? _state;                           // null once disposed

    // Copies that writers can read without taking the gate.
    private int _levelZeroCount, _immutableCount;

    /// <summary>The SSTables and their manifest. Set by recovery.</summary>
    public VersionSet Versions { get; set; } = null!;

    /// <summary>
    /// The write-ahead log, or null if the engine's owner keeps the log. Without a log, an entry is durable once its memtable is flushed.
    /// </summary>
    public WriteAheadLog? Log { get; set; }

    /// <summary>The memtable that receives writes. Replaced only under both the write latch and the gate.</summary>
    public Memtable Active { get; private set; } = null!;

    public int SuffixBytes => Versions.VersionSuffixBytes;

    /// <summary>The highest sequence number that readers may see. Written under the write latch and read without a latch.</summary>
    public ref ulong VisibleSequence => ref _visible.Sequence;

    /// <summary>The size of level 0 that write stalls are based on.</summary>
    public int LevelZeroCount => Volatile.Read(ref _levelZeroCount);

    /// <summary>Whether the next compaction waits for disk space. Writes then do not wait for it, because deletes must go on.</summary>
    public bool IsCompactionHeldUp { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>The size of level 0 by which writes are slowed down or stopped.</summary>
    public int LevelZeroBacklog => IsCompactionHeldUp ? 0 : LevelZeroCount;

    /// <summary>Whether there is room for one more immutable memtable. May be slightly stale.</summary>
    public bool CanRotate => Volatile.Read(ref _immutableCount) < environment.Options.ImmutableMemtablesMax;

    /// <summary>The number of memtables that await a flush. The caller holds the gate.</summary>
    public int ImmutableCountLocked => _immutables.Count;

    /// <summary>The next memtable to flush, or null if there is none. The caller holds the gate.</summary>
    public Memtable? OldestImmutableLocked => _immutables.Count > 0 ? _immutables[^1] : null;

    public Memtable? NewestImmutableLocked => _immutables.Count > 0 ? _immutables[0] : null;

    public Memtable NewMemtable(ulong logNumber) => new(environment.Shared.Chunks, logNumber);

    /// <summary>Installs the first read state after recovery, before any reader or writer runs.</summary>
    public void Begin(Memtable active)
    {
        Active = active;
        _state = new ReadState(active, [], Versions.Current, SuffixBytes);
        Volatile.Write(ref _levelZeroCount, CompactionPicker.LevelZeroLength(Versions.Current, environment.Options));
    }

    /// <summary>Returns the current read state, which stays valid until the caller leaves its read epoch.</summary>
    public ReadState CurrentState()
    {
        ReadState? state = Volatile.Read(ref _state);
        ObjectDisposedException.ThrowIf(state is null || environment.IsDisposed, typeof(IStorageEngine));
        return state;
    }

    /// <summary>Returns the current read state with a reference that the caller must release.</summary>
    public ReadState AcquireState()
    {
        while (true)
        {
            ReadState state = CurrentState();

            // This fails only if the state was just replaced, in which case the new state is already installed.
            if (state.TryAddReference())
                return state;
        }
    }

    /// <summary>
    /// Makes the active memtable immutable, unless it is empty, and activates a new one. The caller holds the write latch and the gate.
    /// </summary>
    /// <returns>See <see cref="InstallLocked"/>.</returns>
    public ReadState? RotateLocked(Memtable next)
    {
        if (!Active.IsEmpty)
            _immutables.Insert(0, Active);
        Active = next;
        environment.Shared.CountActive(environment.Counters, bytes: 0);
        return InstallLocked();
    }

    /// <summary>The number of the first log that is still needed after the oldest memtable is flushed. The caller holds the gate.</summary>
    public ulong LogAfterOldestLocked() => (_immutables.Count > 1 ? _immutables[^2] : Active).LogNumber;

    /// <summary>
    /// Removes the oldest memtable once the current version contains its SSTable. The caller holds the gate, takes over the memtable's
    /// reference and installs the new state.
    /// </summary>
    public void RemoveOldestLocked(Memtable flushed)
    {
        Invariant.Require(_immutables[^1] == flushed);
        _immutables.RemoveAt(_immutables.Count - 1);
    }

    /// <summary>Publishes the current memtables and version to readers. The caller holds the gate.</summary>
    /// <returns>The previous state, which the caller releases outside the gate.</returns>
    public ReadState? InstallLocked()
    {
        LsmVersion version = Versions.Current;
        Volatile.Write(ref _levelZeroCount, CompactionPicker.LevelZeroLength(version, environment.Options));
        Volatile.Write(ref _immutableCount, _immutables.Count);
        if (_state is null)
            return null;
        ReadState old = _state;
        Volatile.Write(ref _state, new ReadState(Active, _immutables, version, SuffixBytes));
        return old;
    }

    /// <summary>Releases the read state and the memtables. Safe after a partly failed open.</summary>
    public void Release()
    {
        ReadState? state;
        lock (_gate)
        {
            state = _state;
            _state = null;
        }

        state?.Release();
        Active?.Release();
        foreach (Memtable memtable in _immutables)
            memtable.Release();
        _immutables.Clear();
    }

    /// <summary>
    /// Pads the visible sequence number, which every write changes, so that it shares no cache line with other data (false sharing).
    /// </summary>
    [StructLayout(LayoutKind.Explicit, Size = 256)]
    private sealed class VisibleLine
    {
        [FieldOffset(128)]
        public ulong Sequence;
    }
}
