namespace ShardForge.Replication.Feed;

/// <summary>Merges sorted runs of changes into commit order, and holds one chunk of each. Not thread-safe.</summary>
internal sealed class ChangeMerge
{
    private readonly PriorityQueue<(IEnumerator<List<ChangeEvent>> Chunks, int At), ChangeEvent> _heads = new();

    /// <param name="runs">The runs, each in chunks that are not empty.</param>
    public ChangeMerge(IEnumerable<IEnumerable<List<ChangeEvent>>> runs)
    {
        foreach (IEnumerable<List<ChangeEvent>> run in runs)
            Advance(run.GetEnumerator());
    }

    /// <summary>The commit timestamp of the last change that was taken, or zero.</summary>
    public Timestamp Last { get; private set; }

    /// <summary>The memory of the current chunks, in bytes.</summary>
    public long HeldBytes { get; private set; }

    public bool TryPeek(out ChangeEvent change) => _heads.TryPeek(out _, out change);

    /// <summary>Moves past the change that <see cref="TryPeek"/> has returned.</summary>
    public void Take()
    {
        (IEnumerator<List<ChangeEvent>> chunks, int at) = _heads.Dequeue();
        Last = chunks.Current[at].Timestamp;
        if (at + 1 < chunks.Current.Count)
        {
            _heads.Enqueue((chunks, at + 1), chunks.Current[at + 1]);
            return;
        }

        HeldBytes -= BytesOf(chunks.Current);
        Advance(chunks);
    }

    private static long BytesOf(List<ChangeEvent> chunk) => chunk.Sum(static change => (long)change.ChargedBytes);

    private void Advance(IEnumerator<List<ChangeEvent>> chunks)
    {
        if (!chunks.MoveNext())
            return;
        HeldBytes += BytesOf(chunks.Current);
        _heads.Enqueue((chunks, 0), chunks.Current[0]);
    }
}
