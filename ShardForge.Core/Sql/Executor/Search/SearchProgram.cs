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
/// search   | 128 | head of entries | head of rows | reach | query | keys only 1 | has preview 1 | preview | program |
/// preview  | lexemes | tokens | program |         for a program see PushdownCodec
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

    public long Owner => Recheck.Owner;

    // A reader that takes rows as they come may want only a few, so the first page is short.
    private const int FirstPageRows = 32, BlockMin = 24;

    // Fetching a row costs about as much as 16 steps of the merge.
    private const int PageStepsMax = 256 * 1024, StepsOfRow = 16;

    private readonly PausedMerges _paused = new();

    /// <summary>The program with all conditions, for a leader that sends the table's rows instead of searching.</summary>
    public PushdownProgram? Scan { get; init; }

    public LexemePreview? Preview { get; init; }

    /// <summary>Whether <see cref="Recheck"/> only counts or is that of <see cref="RankedKeys"/>, so that no row is read.</summary>
    public bool GivesKeys { get; init; }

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
            bool givesKeys = reader.Boolean();
            LexemePreview? preview = reader.Boolean() ? LexemePreview.Read(ref reader, cancellationToken) : null;
            return PushdownCodec.TryDecode(reader.Bytes(), cancellationToken) is PushdownProgram recheck
                ? new SearchProgram(head, rowHead, reach, query, recheck) { Preview = preview, GivesKeys = givesKeys } : null;
        }
        catch (Exception error) when (error is InvalidDataException or SqlException)
        {
            return null;
        }
    }

    public IScanResult Begin() => Scan?.Begin() ?? throw new InvalidDataException("A search from another node cannot run as a scan.");

    public IShardSearch BeginAt(object shard, ReadOnlySpan<byte> start) => new Page(this, shard, start);

    public IScanResult Decode(ReadOnlySpan<byte> result)
    {
        if (ReferenceEquals(Sent, Recheck))
            return Recheck.Decode(result);
        IScanResult page = Recheck.Begin();
        foreach (SqlValue[] entry in PushdownCodec.DecodeRows(Sent, stage: null, result.ToArray()))
            page.Add(entry[0].Bytes, entry[1].Bytes);
        return page;
    }

    private byte[]? Encode()
    {
        ArrayBufferWriter<byte> bytes = new();
        ShardWriter writer = new(bytes);
        writer.Byte(Mark);
        writer.Bytes(Head);
        writer.Bytes(RowHead);
        writer.Range(Reach);
        Query.Write(writer);
        writer.Byte(GivesKeys ? (byte)1 : (byte)0);
        writer.Byte(Preview is null ? (byte)0 : (byte)1);
        if (Preview?.TryWrite(writer) == false)
            return null;
        writer.Bytes(Sent.Encoded);
        return bytes.WrittenSpan.ToArray();
    }

    private sealed class Page : IShardSearch
    {
        private readonly PausedMerges _paused;
        private readonly object _shard;
        private readonly PostingMerge _merge;
        private readonly Func<SqlValue>? _preview;
        private readonly bool _givesKeys;
        private readonly CancellationToken _cancellation;
        private readonly int _rowsMax;
        private byte[]? _end;
        private int _rows, _work;

        public Page(SearchProgram program, object shard, ReadOnlySpan<byte> start)
        {
            (Result, _cancellation) = (program.Recheck.Begin(), program.Recheck.Run.Cancellation);
            (_paused, _shard) = (program._paused, shard);
            _merge = _paused.Take(shard, start)
                ?? new PostingMerge(program.Query, program.Head, program.RowHead.Length, start, BlockMin, _cancellation);
            (_preview, _givesKeys) = (program.Preview?.Begin(_merge, Result), program.GivesKeys);
            _rowsMax = start.Length == program.RowHead.Length && program.Recheck.Stage is null ? FirstPageRows : int.MaxValue;
        }

        public IScanResult Result { get; }

        public bool HasResult => _rows > 0;

        public ReadOnlySpan<byte> Position => _end ?? _merge.RowKey;

        public SearchProgress Step(SearchReader shard)
        {
            _cancellation.ThrowIfCancellationRequested();
            switch (_merge.Step())
            {
                case MergeOutcome.End:
                    return SearchProgress.Done;
                case MergeOutcome.Starved:
                    return TryLoad(shard) ? SearchProgress.Running : SearchProgress.Blocked;
                case MergeOutcome.Moved:
                    return GoOn(steps: 1);
            }

            SqlValue? vector = _preview?.Invoke();
            if (vector is { IsNull: true })
            {
                _merge.Pass();
                return GoOn(steps: 1);
            }

            if (_rows >= _rowsMax || (_rows > 0 && Result.IsFull))
                return Pause();
            byte[]? value = !_givesKeys ? null : vector is { } ranked ? RankedKeys.Encode(ranked, _merge.RowKey) : [];
            if (value is null && !shard.TryGet(_merge.RowKey, out value))
                return SearchProgress.Blocked;
            if (value is not null)
                Result.Add(_merge.RowKey, value);
            _rows++;
            _merge.Pass();
            return GoOn(StepsOfRow);
        }

        private SearchProgress GoOn(int steps) => (_work += steps) < PageStepsMax ? SearchProgress.Running : Pause();

        private SearchProgress Pause()
        {
            // Another request for the next page may take the merge at once, so the position is copied first.
            _end = _merge.RowKey.ToArray();
            _paused.Keep(_shard, _merge);
            return SearchProgress.PageFull;
        }

        private bool TryLoad(SearchReader shard)
        {
            foreach (PostingList list in _merge.Starved)
            {
                if (!shard.TryScan(list.BeginBlock(_merge.Row), list))
                    return false;
                list.EndBlock();
            }

            return true;
        }
    }
}
