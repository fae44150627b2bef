namespace ShardForge.Replication.Reads;

/// <summary>What a scan makes of the entries where they are, instead of copies of them.</summary>
/// <remarks>A leader on another node gets the program as bytes and answers with bytes. Where the program cannot travel, or fails there,
/// that leader sends the entries, and the client runs the program. Threads: pages are worked on side by side, each by one thread.</remarks>
internal interface IScanProgram
{
    /// <summary>For a leader on another node; null: it does not travel.</summary>
    byte[]? Encoded => null;

    /// <summary>False: its results may be given empty keys.</summary>
    bool ReadsKeys => true;

    /// <summary>True: the range is read once, and shall not push out of the engine's cache what is read often.</summary>
    bool PassesCacheBy => false;

    /// <summary>Begins a page. One whose scan fails is left, and begun again.</summary>
    IScanResult Begin();

    /// <summary>Reads what <see cref="IScanResult.TryEncode"/> gave on another node.</summary>
    IScanResult Decode(ReadOnlySpan<byte> result) => throw new InvalidDataException("The result of a program that was not sent.");
}

/// <summary>What came out of one page.</summary>
internal interface IScanResult
{
    /// <summary>It holds enough: the page ends here.</summary>
    bool IsFull => false;

    /// <summary>The next entry, in key order. Its bytes are there for the time of the call.</summary>
    void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);

    /// <summary>It has all its entries, and is on the client's node: for work that is better done beside that on other pages.</summary>
    void Complete()
    {
    }

    /// <summary>For the node that sent the program; null: the program has failed, and that node is to meet the error itself.</summary>
    byte[]? TryEncode() => null;

    /// <summary>Told before the result is shown: no later result of the scan is made of a key below this one; null, or not told: none
    /// is made of a key below any that was read so far.</summary>
    void NoteRest(ReadOnlyMemory<byte>? lowestKey)
    {
    }
}
