using ShardForge.Mvcc;
using ShardForge.Replication.Apply;

namespace ShardForge.Replication.Upkeep;

/// <summary>Tells whether a search for garbage can find more than the last one did.</summary>
/// <remarks>
/// Only a write makes garbage, and only when the history limit passes it. If k@50 overwrites k@30, a search is due when the limit has
/// reached 50, and none follows until the next write. A tombstone also waits for the tombstone limit, which a hold may keep lower (R55).
/// What an engine held when it was opened is unknown, so it is searched at once, and again when the limit has passed that moment.
/// One caller at a time.
/// </remarks>
internal sealed class GarbageWatch(ReplicaCore core, AppliedVersions versions) : ReplicaPart(core)
{
    private EngineHandle? _engine;
    private long _counted;
    private bool _isFirst;

    // A search is due when the limit reaches _dueAt, and further ones follow until the limit has passed _newest.
    private Timestamp? _dueAt;
    private Timestamp _newest;

    // The tombstones after the first of these and up to the second were held back during the last search.
    private Timestamp _tombstoneLimit, _heldUpTo;

    /// <param name="versionsMin">The number of writes that a search is worth. Fewer ones wait for more.</param>
    public bool IsDue(long versionsMin)
    {
        if (_engine != Core.Engine.Handle && Timestamps.LastKnown > Core.Applied.HistoryLimit)
            (_engine, _isFirst, _dueAt, _newest) = (Core.Engine.Handle, true, default(Timestamp), Timestamps.LastKnown);
        long count = versions.Count;
        if (count - _counted >= Math.Max(1, versionsMin))
        {
            Timestamp newest = versions.Newest;
            (_counted, _dueAt, _newest) = (count, _dueAt ?? newest, newest > _newest ? newest : _newest);
        }

        return _dueAt <= Core.Applied.HistoryLimit || (_tombstoneLimit < _heldUpTo && _tombstoneLimit < Core.Applied.TombstoneLimit);
    }

    /// <summary>Makes a search due, because the last one could not see everything.</summary>
    public void Repeat() => _dueAt = default(Timestamp);

    /// <summary>Notes a complete search, with the limits at its beginning.</summary>
    public void NoteSearched(Timestamp limit, Timestamp tombstoneLimit)
    {
        _dueAt = _newest <= limit ? null : _isFirst ? _newest : new Timestamp(limit.Value + 1);
        (_isFirst, _tombstoneLimit, _heldUpTo) = (false, tombstoneLimit, Timestamp.Earlier(limit, _newest));
    }
}
