namespace ShardForge.Consensus.Entries;

/// <summary>Estimates the index at which the last <c>bytesMax</c> bytes of a log begin, by sampling entries as they are applied.</summary>
/// <remarks>Only one thread may call <see cref="Note"/>. Any thread may read <see cref="DroppableIndex"/>.</remarks>
internal sealed class LogTail(long bytesMax)
{
    private const int SampleCount = 16;
    private readonly Queue<(long Index, long TotalBytes)> _samples = new(SampleCount + 1);
    private long _totalBytes, _sampledBytes, _droppable;

    /// <summary>An index that is followed by more bytes than the tail needs, so that the log may be compacted up to it.</summary>
    public LogIndex DroppableIndex => new(Volatile.Read(ref _droppable));

    /// <summary>Records a batch of applied entries, by its last index and its total payload size.</summary>
    public void Note(LogIndex last, long bytes)
    {
        const int EntryBytes = 64;      // approximate overhead, so that empty entries count too
        _totalBytes += bytes + EntryBytes;
        if (_totalBytes - _sampledBytes < bytesMax / SampleCount)
            return;
        _samples.Enqueue((last.Value, _totalBytes));
        _sampledBytes = _totalBytes;
        while (_samples.Peek().TotalBytes + bytesMax < _totalBytes)
            Volatile.Write(ref _droppable, _samples.Dequeue().Index);
    }
}
