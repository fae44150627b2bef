using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Storage;

namespace ShardForge.Replication.Upkeep;

/// <summary>
/// The compaction filter that garbage-collects MVCC versions below the history limit (R28), and all records of keys that a split has moved
/// away (R40).
/// </summary>
/// <remarks>
/// <para>For each key, the newest version at or below the limit is kept. With k@70, k@50, k@30 and a limit of 60, only k@30 is dropped.
/// That newest version is dropped too if it is a tombstone or has expired, nothing lies below it, and no hold needs it (R55).</para>
/// <para>The limit and range come from the engine's last durable state, because a crash could undo a newer limit but not the drops that it
/// caused. Until the first split the engine stores no range, so the replica's initial range is used, which is durable in the node log. A
/// dropped version cannot be written again, because a log replay starts after the last entry that the engine has.</para>
/// </remarks>
/// <param name="shard">The shard that owns the engine.</param>
/// <param name="created">The range and epoch that the replica was created with.</param>
internal sealed class VersionFilter(ShardId shard, ShardShape created) : ICompactionFilterSource
{
    public ICompactionFilter? Begin(CompactionScope scope)
    {
        using VersionBuffer value = VersionBuffer.Rent();
        Timestamp limit = scope.TryGetDurable(ReplicaStateRecord.Key, value)
            ? ReplicaStateRecord.Read(value.Written).HistoryLimit
            : default;
        value.Clear();
        HeldHistory held = scope.TryGetDurable(HeldHistory.Key, value) ? HeldHistory.Read(value.Written) : default;
        value.Clear();
        ShardShape shape = scope.TryGetDurable(ShardShape.RecordKey, value) ? created.After(value.Written, shard) : created;
        return limit.IsZero && !shape.MayHoldForeign ? null : new Merge(limit, held.TombstoneLimitAt(limit), shape);
    }

    private sealed class Merge(Timestamp limit, Timestamp deletesLimit, ShardShape shape) : ICompactionFilter
    {
        private byte[] _group = [];
        private int _groupBytes;
        private bool _isForeign, _hasVisible;

        public CompactionVerdict Decide(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isBottom)
        {
            KeySpace space = key.Length <= MvccKey.SuffixBytes ? KeySpace.None : MvccKey.SpaceOf(key);
            if (space != KeySpace.Version)
            {
                return space is KeySpace.Lock or KeySpace.Operation && shape.HidesEngineKey(key)
                    ? CompactionVerdict.Drop
                    : CompactionVerdict.Keep;
            }

            ReadOnlySpan<byte> group = key[..^MvccKey.SuffixBytes];
            if (!group.SequenceEqual(_group.AsSpan(0, _groupBytes)))
            {
                if (_group.Length < group.Length)
                    _group = new byte[2 * group.Length];
                group.CopyTo(_group);
                _groupBytes = group.Length;
                _hasVisible = false;
                _isForeign = shape.HidesEngineKey(key);
            }

            if (_isForeign)
                return CompactionVerdict.DropUnique;
            Timestamp commit = MvccKey.ReadSuffix(key[^MvccKey.SuffixBytes..]);
            if (commit > limit)
                return CompactionVerdict.Keep;
            if (_hasVisible)
                return CompactionVerdict.DropUnique;
            _hasVisible = true;

            // An expired value acts as a tombstone: it hides the older versions, so it may be dropped only at the bottom level.
            return isBottom && (commit <= deletesLimit || JournalKey.IsVersion(key)) && !VersionHeader.Read(value, out _).IsPresentAt(limit)
                ? CompactionVerdict.DropUnique
                : CompactionVerdict.Keep;
        }
    }
}
