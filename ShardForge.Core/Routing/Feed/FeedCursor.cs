using ShardForge.Mvcc;
using ShardForge.Replication.Feed;

namespace ShardForge.Routing.Feed;

/// <summary>
/// A change feed's position in one range of slots: its resolved timestamp, and one page of fetched but undelivered changes.
/// </summary>
internal sealed class FeedCursor(OperationId watch, KeyRange keys, SlotRange slots, Timestamp resolved)
{
    private List<ChangeEvent> _page = [];
    private int _at;

    /// <summary>The id under which the shards know the watch of <see cref="Keys"/>.</summary>
    public OperationId Watch => watch;

    public KeyRange Keys => keys;

    public SlotRange Slots => slots;

    /// <summary>The resolved timestamp: every change at or below it is in the page or has been delivered.</summary>
    public Timestamp Resolved { get; private set; } = resolved;

    /// <summary>The lock of an undecided transaction that keeps the resolved timestamp from advancing, if there is one.</summary>
    public (LockRecord Lock, byte[] Key)? HeldBackBy { get; private set; }

    /// <summary>Whether a split has spread the cursor's slots over several shards.</summary>
    public bool IsSplit { get; set; }

    /// <summary>The running long poll for new changes.</summary>
    public Task Waiting { get; set; } = Task.CompletedTask;

    /// <summary>The running request that asks the shard's followers to buffer changes too.</summary>
    public Task Following { get; set; } = Task.CompletedTask;

    /// <summary>When the followers were last asked, by the feed's clock, or null if they never were.</summary>
    public long? FollowedAt { get; set; }

    public bool IsEmpty => _at == _page.Count;

    public void Take(List<ChangeEvent> page, Timestamp resolved, (LockRecord Lock, byte[] Key)? heldBackBy)
    {
        Invariant.Require(IsEmpty && resolved >= Resolved);
        Invariant.Require(page.Count == 0 || (page[0].Timestamp > Resolved && page[^1].Timestamp <= resolved));
        _page = page;
        _at = 0;
        Resolved = resolved;
        HeldBackBy = heldBackBy;
    }

    /// <summary>Forgets the blocking lock, so that the next round asks the shard again.</summary>
    public void ClearBlockingLock() => HeldBackBy = null;

    /// <summary>Moves the changes at or below a timestamp from the page to a list.</summary>
    public void Drain(Timestamp upTo, List<ChangeEvent> target)
    {
        while (_at < _page.Count && _page[_at].Timestamp <= upTo)
            target.Add(_page[_at++]);
        if (IsEmpty)
        {
            _page = [];
            _at = 0;
        }
    }

    /// <summary>
    /// Returns one cursor for each shard that now has some of the slots. All start at the same resolved timestamp, so the first one can
    /// take over the whole page.
    /// </summary>
    public IEnumerable<FeedCursor> SplitBy(ShardMap map)
    {
        bool isFirst = true;
        foreach (ShardRoute shard in map.Shards)
        {
            if (shard.Slots.Last < slots.First || shard.Slots.First > slots.Last)
                continue;
            SlotRange common = new(Math.Max(shard.Slots.First, slots.First), Math.Min(shard.Slots.Last, slots.Last));
            FeedCursor part = new(watch, keys, common, Resolved) { Waiting = Waiting, Following = Following };
            if (isFirst)
                (part._page, part._at) = (_page, _at);
            isFirst = false;
            yield return part;
        }
    }
}
