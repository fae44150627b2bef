namespace ShardForge.Consensus.NodeLog;

/// <summary>Decides whether the log thread waits for the writers that it has just told, since they write again at once.</summary>
/// <remarks><code>
/// without   | flush a b | flush c d | flush a b |          two halves take turns: a commit lasts two flushes
/// with      | flush a b c d | . | flush a b c d |          one flush, and the time that they need to come back
/// </code>
/// It pays where they are back well before a flush would end. After each wait in vain more batches go without one, so writers that take
/// their time, or come only once, lose next to nothing. Only for groups of one member: elsewhere a flush alone tells nobody.
/// <para>Decides only. Used by the log thread only.</para></remarks>
internal sealed class ReturningWriters
{
    private const int DoubtMax = 8, DoubtOfMiss = 2;

    private int _doubt, _batchesToSkip;

    /// <summary>A batch is durable, and its writers are about to be told.</summary>
    /// <param name="told">Writers in it.</param>
    /// <param name="waiting">Those that came while it was flushed.</param>
    /// <returns>For how many to wait; 0: for none. Otherwise <see cref="Note"/> follows.</returns>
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
