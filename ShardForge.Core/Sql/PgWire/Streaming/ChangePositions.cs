using ShardForge.Sql.Rows.Feed;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>Gives each change of a commit a position of its own, below that of the commit (R174).</summary>
/// <remarks>
/// Say that commits are at 640, 704 and 768. Three changes of the second get 642, 643 and 644, after the end of the first. A hundred
/// changes of the third do not fit below it. Like those of a long transaction in PostgreSQL, they get positions from the past, in a range
/// that follows from a hash of 768. No commit is that old, and the ranges of two such commits have room for 2^56 positions to differ in.
/// <para>The numbers depend on the commit and on the one before it, and not on where a stream has started or how it was timed. A consumer
/// such as Debezium relies on that to find its place after a restart.</para>
/// </remarks>
internal sealed class ChangePositions
{
    private Timestamp _previousEnd, _commit, _last;

    /// <summary>The position of the next change.</summary>
    public Timestamp Next => _last.Next < _commit ? _last.Next : Past;

    private Timestamp Past => new((_commit.Value / 4) + (unchecked(_commit.Value * 0x9E3779B97F4A7C15) % (_commit.Value / 4)));

    /// <summary>Returns how many changes fit between a commit and the previous one.</summary>
    public long RoomBefore(Timestamp commit) => (long)(commit.Value - StartOf(commit).Value) - 1;

    /// <summary>Starts to number the changes of a commit, of which there are at most <paramref name="count"/>.</summary>
    public void Open(Timestamp commit, long count) =>
        (_commit, _last) = (commit, count <= RoomBefore(commit) ? StartOf(commit) : commit);

    public Timestamp Take() => _last = Next;

    /// <summary>Notes a commit that the feed has had, whether or not anything of it is sent.</summary>
    public void Pass(Timestamp commit) => _previousEnd = commit.Next;

    private Timestamp StartOf(Timestamp commit) => Timestamp.Later(_previousEnd, ReplicationSlot.ReachBefore(commit));
}
