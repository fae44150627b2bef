using ShardForge.Common;
using ShardForge.Mvcc;

namespace ShardForge.Replication.Reads;

/// <summary>
/// A pushdown program: a computation, such as a filter or an aggregate, that a scan runs at the shard instead of returning entries.
/// </summary>
/// <remarks>
/// A remote leader receives the program as bytes and answers with bytes. If the program cannot be sent or fails there, the leader returns
/// the entries, and the client runs the program. Pages are processed in parallel, each by one thread.
/// </remarks>
internal interface IScanPushdown
{
    /// <summary>The program encoded for a remote leader, or null if it cannot be sent.</summary>
    byte[]? Encoded => null;

    /// <summary>Whether the program needs every key. If not, its results may be given the cursor, which decodes keys on demand.</summary>
    bool ReadsKeys => true;

    /// <summary>Whether only the number of entries matters, so that its results may be given them in runs.</summary>
    bool OnlyCounts => false;

    /// <summary>Whether the scan bypasses the engine's block cache, so that a one-time read does not evict frequently read data.</summary>
    bool PassesCacheBy => false;

    /// <summary>Whose <see cref="LongWork"/> the pages of a long scan are.</summary>
    long Owner => LongWork.Background;

    /// <summary>Opens the account for the pages that one scan holds, or returns null if they are not counted.</summary>
    IScanBuffers? OpenBuffers() => null;

    /// <summary>Starts the result of a page. If the page's scan fails, the result is abandoned and a new one is started.</summary>
    IScanResult Begin();

    /// <summary>Decodes a result that <see cref="IScanResult.TryEncode"/> produced on another node.</summary>
    IScanResult Decode(ReadOnlySpan<byte> result) => throw new InvalidDataException("Received a pushdown result, but sent no pushdown.");
}

/// <summary>Accumulates the entries of one scan page into a result.</summary>
internal interface IScanResult
{
    /// <summary>Whether the result is large enough to end the page.</summary>
    bool IsFull => false;

    /// <summary>For the page of a local scan: see <see cref="IScanPushdown.PassesCacheBy"/>.</summary>
    bool PassesCacheBy => false;

    /// <summary>Adds the next entry, in key order. The spans are valid only during the call.</summary>
    void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);

    /// <summary>Adds the cursor's current entry, whose value is <paramref name="value"/>.</summary>
    void Add(MvccCursor entry, ReadOnlySpan<byte> value) => Add(entry.Key, value);

    /// <summary>Adds some further entries, for a program that <see cref="IScanPushdown.OnlyCounts"/>.</summary>
    void AddRun(int count) => throw new NotSupportedException();

    /// <summary>Called on the client's node once the page is complete, for work that should run in parallel with other pages.</summary>
    void Complete()
    {
    }

    /// <summary>
    /// Encodes the result for the node that sent the program. Returns null if the program failed, so that the sender reruns it and meets
    /// the error itself.
    /// </summary>
    byte[]? TryEncode() => null;

    /// <summary>
    /// Called before the result is returned, with a lower bound for the keys of all later results. Null, or no call, means that later
    /// results come only from keys above all those read so far.
    /// </summary>
    void NoteRest(ReadOnlyMemory<byte>? lowestKey)
    {
    }
}
