using System.Runtime.InteropServices;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Wal;

namespace ShardForge.Storage.Lsm;

/// <summary>Everything that holds entries: the log, the memtable that is written, those that wait for their flush, the version; and up to
/// which sequence number all of it is visible.</summary>
/// <remarks>
/// Readers take no latch: they find a <see cref="ReadState"/> here, which names all places at one moment, and read the visible sequence
/// number after it. Each change of the places is made under the gate and installs a new state; the old one is released outside of it.
/// </remarks>
internal sealed class LsmContents(LsmEnvironment environment)
{
    private readonly Lock _gate = environment.Gate;
    private readonly VisibleLine _visible = new();

    // Guarded by the gate.
    private readonly List<Memtable> _immutables = [];    // newest first
    private ReadState? _state;                           // null: disposed

    // Copies for writers, who do not take the gate for them.
    private int _levelZeroCount, _immutableCount;

    /// <summary>Set by the recovery.</summary>
    public VersionSet Versions { get; set; } = null!;

    /// <summary>Null: the owner keeps the log, and an entry is durable once its memtable is flushed.</summary>
    public WriteAheadLog? Log { get; set; }

    /// <summary>The memtable that is written. Changed under both latches.</summary>
    public Memtable Active { get; private set; } = null!;

    public int SuffixBytes => Versions.VersionSuffixBytes;

    /// <summary>Sequence number up to which all is visible; written under the write latch, read by all.</summary>
    public ref ulong VisibleSequence => ref _visible.Sequence;

    /// <summary>Length of level 0 as it counts for writers.</summary>
    public int LevelZeroCount => Volatile.Read(ref _levelZeroCount);

    /// <summary>Whether one more memtable may wait for its flush; may be late by a moment.</summary>
    public bool CanRotate => Volatile.Read(ref _immutableCount) < environment.Options.ImmutableMemtablesMax;

    /// <summary>How many memtables wait for their flush. Under the gate.</summary>
    public int ImmutableCountLocked => _immutables.Count;

    /// <summary>The memtable that is flushed next; null: none waits. Under the gate.</summary>
    public Memtable? OldestImmutableLocked => _immutables.Count > 0 ? _immutables[^1] : null;

    public Memtable? NewestImmutableLocked => _immutables.Count > 0 ? _immutables[0] : null;

    public Memtable NewMemtable(ulong logNumber) => new(environment.Shared.Chunks, logNumber);

    /// <summary>The first state, after the recovery. Nobody reads or writes yet.</summary>
    public void Begin(Memtable active)
    {
        Active = active;
        _state = new ReadState(active, [], Versions.Current, SuffixBytes);
        Volatile.Write(ref _levelZeroCount, CompactionPicker.LevelZeroLength(Versions.Current, environment.Options));
    }

    /// <summary>The state that reads start from; it stays until the end of the caller's epoch.</summary>
    public ReadState PresentState()
    {
        ReadState? state = Volatile.Read(ref _state);
        ObjectDisposedException.ThrowIf(state is null || environment.IsDisposed, typeof(IStorageEngine));
        return state;
    }

    /// <summary>The same with a reference.</summary>
    public ReadState AcquireState()
    {
        while (true)
        {
            ReadState state = PresentState();

            // False: it was replaced between the two; the new one is there already.
            if (state.TryAddReference())
                return state;
        }
    }

    /// <summary>The memtable that was written joins those that wait, unless it is empty; another one is written from now on. Under both
    /// latches.</summary>
    /// <returns>See <see cref="InstallLocked"/>.</returns>
    public ReadState? RotateLocked(Memtable next)
    {
        if (!Active.IsEmpty)
            _immutables.Insert(0, Active);
        Active = next;
        return InstallLocked();
    }

    /// <summary>Number of the first log that is needed once the oldest memtable is in a table. Under the gate.</summary>
    public ulong LogAfterOldestLocked() => (_immutables.Count > 1 ? _immutables[^2] : Active).LogNumber;

    /// <summary>The oldest memtable is in a table that the present version names. The caller installs the state, and has the memtable's
    /// reference. Under the gate.</summary>
    public void RemoveOldestLocked(Memtable flushed)
    {
        Invariant.Require(_immutables[^1] == flushed);
        _immutables.RemoveAt(_immutables.Count - 1);
    }

    /// <summary>Makes the present memtables and version what readers look in. Under the gate.</summary>
    /// <returns>The state before, to be released outside the gate.</returns>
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

    /// <summary>Lets go of state and memtables, also after an open that failed half-way.</summary>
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

    /// <summary>What every write changes and every read looks at: on cache lines of its own, so that readers do not wait for them when they
    /// look at anything else.</summary>
    [StructLayout(LayoutKind.Explicit, Size = 256)]
    private sealed class VisibleLine
    {
        [FieldOffset(128)]
        public ulong Sequence;
    }
}
