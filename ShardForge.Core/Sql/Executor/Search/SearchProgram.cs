using System.Buffers;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Search;

/// <summary>A pushed-down search: each shard merges its own posting lists, and runs a program over the rows that they find.</summary>
/// <remarks><code>
/// search   | 128 | head of the entries | head of the rows | keys of the table | query | program (see PushdownCodec) |
/// </code></remarks>
/// <param name="Head">See <see cref="InvertedLayout.Head"/>.</param>
/// <param name="RowHead">See <see cref="InvertedLayout.RowHead"/>.</param>
/// <param name="Reach">The keys of the table and its indexes.</param>
/// <param name="Query">The tokens to find.</param>
/// <param name="Recheck">The program for the rows that satisfy the query.</param>
internal sealed record SearchProgram(byte[] Head, byte[] RowHead, KeyRange Reach, TokenQuery Query, PushdownProgram Recheck)
    : ISearchPushdown
{
    // The first byte of a plain scan's program is its version, which stays below this.
    private const byte Mark = 128;

    // A reader that takes rows as they come may want only a few, so the first page is short.
    private const int FirstPageRows = 32, PageStepsMax = 256 * 1024, BlockMin = 16;

    /// <summary>The program with all conditions, for a leader that sends the table's rows instead of searching.</summary>
    public PushdownProgram? Scan { get; init; }

    public byte[]? Encoded => field ??= Encode();

    // If the program cannot run on another node, that node still searches, and sends the rows that it finds as they are stored.
    private PushdownProgram Sent => field ??= Recheck.Encoded is not null ? Recheck
        : new PushdownProgram(new RowDecoder(0, [], []), [], Stage: null, [], Recheck.Run);

    /// <summary>Deserializes a search or a scan from another node. Returns null if this build cannot run it.</summary>
    public static IScanPushdown? TryDecode(byte[] bytes, CancellationToken cancellationToken)
    {
        try
        {
            ShardReader reader = new(bytes);
            if (!reader.TryByte(Mark))
                return PushdownCodec.TryDecode(bytes, cancellationToken);
            (byte[] head, byte[] rowHead, KeyRange reach) = (reader.Bytes(), reader.Bytes(), reader.Range());
            TokenQuery query = TokenQuery.Read(ref reader);
            return PushdownCodec.TryDecode(reader.Bytes(), cancellationToken) is PushdownProgram recheck
                ? new SearchProgram(head, rowHead, reach, query, recheck) : null;
        }
        catch (Exception error) when (error is InvalidDataException or SqlException)
        {
            return null;
        }
    }

    public IScanResult Begin() => Scan?.Begin() ?? throw new InvalidDataException("A search from another node cannot run as a scan.");

    public IShardSearch BeginAt(ReadOnlySpan<byte> start) => new Page(
        this, new PostingMerge(Query, Head, RowHead.Length, start, BlockMin, Recheck.Run.Cancellation),
        start.Length == RowHead.Length && Recheck.Stage is null ? FirstPageRows : int.MaxValue);

    public IScanResult Decode(ReadOnlySpan<byte> result)
    {
        if (ReferenceEquals(Sent, Recheck))
            return Recheck.Decode(result);
        IScanResult page = Recheck.Begin();
        foreach (SqlValue[] entry in PushdownCodec.DecodeRows(Sent, stage: null, result.ToArray()))
            page.Add(entry[0].Bytes, entry[1].Bytes);
        return page;
    }

    private byte[] Encode()
    {
        ArrayBufferWriter<byte> bytes = new();
        ShardWriter writer = new(bytes);
        writer.Byte(Mark);
        writer.Bytes(Head);
        writer.Bytes(RowHead);
        writer.Range(Reach);
        Query.Write(writer);
        writer.Bytes(Sent.Encoded);
        return bytes.WrittenSpan.ToArray();
    }

    private sealed class Page(SearchProgram program, PostingMerge merge, int rowsMax) : IShardSearch
    {
        private readonly CancellationToken _cancellation = program.Recheck.Run.Cancellation;
        private int _rows, _work;

        public IScanResult Result { get; } = program.Recheck.Begin();

        public bool HasResult => _rows > 0;

        public ReadOnlySpan<byte> Position => merge.RowKey;

        public SearchProgress Step(IShardReader shard)
        {
            _cancellation.ThrowIfCancellationRequested();
            switch (merge.Step())
            {
                case MergeOutcome.End:
                    return SearchProgress.Done;
                case MergeOutcome.Starved:
                    return TryLoad(shard) ? SearchProgress.Running : SearchProgress.Blocked;
                case MergeOutcome.Moved:
                    return ++_work < PageStepsMax ? SearchProgress.Running : SearchProgress.PageFull;
            }

            if (_rows >= rowsMax || (_rows > 0 && Result.IsFull))
                return SearchProgress.PageFull;
            if (!shard.TryGet(merge.RowKey, out byte[]? value))
                return SearchProgress.Blocked;
            if (value is not null)
                Result.Add(merge.RowKey, value);

            // A row costs about as much as this many steps of the merge.
            (_rows, _work) = (_rows + 1, _work + 16);
            merge.Pass();
            return SearchProgress.Running;
        }

        private bool TryLoad(IShardReader shard)
        {
            foreach (PostingList list in merge.Starved)
            {
                if (!shard.TryScan(list.BeginBlock(merge.Row), list))
                    return false;
                list.EndBlock();
            }

            return true;
        }
    }
}
