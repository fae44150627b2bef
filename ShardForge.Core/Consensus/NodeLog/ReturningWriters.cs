namespace ShardForge.Consensus.NodeLog;

/// <summary>
/// Decides whether the log thread waits for the writers that it has just acknowledged, because they are likely to write again at once.
/// </summary>
/// <remarks><code>
/// without   | fsync a b | fsync c d | fsync a b |          two halves alternate, so a commit takes two fsyncs
/// with      | fsync a b c d | . | fsync a b c d |          one fsync, plus the time until the writers return
/// </code>
/// Waiting pays if the writers return well within the time of an fsync. Failed waits back off exponentially, so slow or one-time writers
/// lose almost nothing. This applies only to single-member groups, in which the local fsync alone completes a commit.
/// <para>The class does no I/O. Only the log thread uses it.</para>
/// </remarks>
internal sealed class ReturningWriters
{
    private const int DoubtMax = 8, DoubtOfMiss = 2;

    private int _doubt, _batchesToSkip;

    /// <summary>Called when a batch is durable, before its writers are notified.</summary>
    /// <param name="told">The number of writers in the batch.</param>
    /// <param name="waiting">The number of writers that arrived during its fsync.</param>
    /// <returns>How many writers to wait for. Unless this is 0, the caller reports the result to <see cref="Note"/>.</returns>
    public int Expect(int told, int waiting)
    {
        if (told + waiting < 2)
            return 0;
        if (_batchesToSkip == 0)
            return told + waiting;
        _batchesToSkip--;
        return 0;
    }

    public void Note(bool cameInTime)
    {
        _doubt = Math.Clamp(_doubt + (cameInTime ? -1 : DoubtOfMiss), 0, DoubtMax);
        _batchesToSkip = cameInTime ? 0 : (1 << _doubt) - 1;
    }
}
