namespace ShardForge.Sql.PgWire.Relaying;

/// <summary>Follows the messages in the bytes that a relay passes to its client, to tell whether a batch is partly answered.</summary>
internal sealed class AnswerTracker
{
    private const int HeadBytes = 1 + sizeof(int);

    private int _headCount, _length, _bodyLeft;
    private bool _isReady;

    /// <summary>Whether the last message was ReadyForQuery, apart from those that may come at any time.</summary>
    public bool IsBetweenBatches => _isReady && _headCount == 0 && _bodyLeft == 0;

    public void Add(ReadOnlySpan<byte> bytes)
    {
        while (!bytes.IsEmpty)
        {
            int count = Math.Clamp(_bodyLeft, 1, bytes.Length);
            if (_bodyLeft > 0)
                _bodyLeft -= count;
            else
                AddToHead(bytes[0]);
            bytes = bytes[count..];
        }
    }

    private void AddToHead(byte next)
    {
        if (_headCount > 0)
            _length = (_length << 8) | next;
        else if ((char)next is not ('A' or 'S'))
            _isReady = next == 'Z';
        if (++_headCount == HeadBytes)
            (_bodyLeft, _length, _headCount) = (_length - sizeof(int), 0, 0);
    }
}
