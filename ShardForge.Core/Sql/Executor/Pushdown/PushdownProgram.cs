using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>A pushed-down scan: the decoding, filtering and reduction that run on the shard leaders, next to the data.</summary>
/// <remarks><code>
/// entry ─► RowDecoder ─► filter ─► any pass-through stages ─► CollectStage, TopNStage or PartialAggregateStage ─► rows
/// </code>
/// One row array is reused for all entries of a page. <see cref="PushdownCodec"/> serializes a program for other nodes.
/// </remarks>
/// <param name="Decoder">The columns to read, and their slots.</param>
/// <param name="Filter">The conditions, which must be stable within the statement; see <see cref="PureExpressions"/>.</param>
/// <param name="Stage">The pipeline. If null, each entry that passes the filter is returned as a row of its key and value.</param>
/// <param name="Seed">The initial contents of each row.</param>
/// <param name="Run">The statement's execution state.</param>
internal sealed record PushdownProgram(RowDecoder Decoder, BoundExpression[] Filter, RowStage? Stage, SqlValue[] Seed, StatementRun Run)
    : IScanPushdown
{
    /// <summary>
    /// Whether the program came from another node. Errors are not sent back: that node gets the raw entries, and raises the error itself.
    /// </summary>
    public bool IsFromRemoteNode { get; init; }

    public byte[]? Encoded => Serialized.Bytes;

    public bool ReadsKeys => Stage is null || Decoder.Key.Length > 0;

    // A stage that cannot be serialized runs on this node, over the rows that passed the filter on the remote node.
    private Traveller Serialized => field ??= PushdownCodec.TryEncode(this, Stage) is { } whole ? new(whole, Stage)
        : new(Stage is null ? null : TryEncodeFilter([.. Filter, .. Demands]) ?? TryEncodeFilter(Filter), CollectStage.Instance);

    private IEnumerable<BoundExpression> Demands => Stage!.RuntimeFilters.Where(demand => SlotFinder.All([demand]).All(Decoder.Fills));

    private Halves Split => field ??= SplitDecoder();

    public IScanResult Begin() => IsFromRemoteNode ? new GuestPage(this) : new Page(this);

    public IScanResult Decode(ReadOnlySpan<byte> result)
    {
        IEnumerable<SqlValue[]> rows = PushdownCodec.DecodeRows(this, Serialized.Stage, result.ToArray());
        return new Page(this)
        {
            RemoteCount = new ShardReader(result).Int32(),
            Received = Serialized.Stage is CollectStage ? Stage!.Apply(rows, Run)
                : [[.. rows.Select(static row => row.AsSpan().ToArray())]],
        };
    }

    /// <summary>Returns a copy in which the parts of the filter that do not depend on the row have been evaluated.</summary>
    public PushdownProgram WithConstants() => new(Decoder, Array.ConvertAll(Filter, Fold), Stage, Seed, Run);

    // Splits the decoder into the columns that the filter reads, and the columns that are decoded only for rows that pass it.
    private Halves SplitDecoder()
    {
        if (Filter.Length == 0)
            return new(Decoder, Rest: null);
        bool isKeyFirst = Array.Exists(Decoder.Key, each => IsFilteredBy(each.Slot));
        StoredField[] first = Array.FindAll(Decoder.Stored, each => IsFilteredBy(each.Slot));
        StoredField[] later = Array.FindAll(Decoder.Stored, each => !IsFilteredBy(each.Slot));
        RowDecoder rest = new(Decoder.PrefixBytes, isKeyFirst ? [] : Decoder.Key, later);
        return rest is { Key: [], Stored: [] } ? new(Decoder, Rest: null)
            : new(Decoder with { Key = isKeyFirst ? Decoder.Key : [], Stored = first }, rest);
    }

    private bool IsFilteredBy(int place) => Array.Exists(Filter, each => SlotFinder.Any(each, read => read == place));

    private byte[]? TryEncodeFilter(BoundExpression[] filter) =>
        PushdownCodec.TryEncode(new PushdownProgram(Decoder, filter, CollectStage.Instance, Seed, Run), CollectStage.Instance);

    private BoundExpression Fold(BoundExpression expression)
    {
        if (expression is ConstantValue)
            return expression;
        if (SlotFinder.Any(expression, Decoder.Fills))
            return SlotFinder.Rebuild(expression, [.. expression.Operands.Select(Fold)]) ?? expression;
        try
        {
            return new ConstantValue(expression.Type, expression.Evaluate(Seed, Run), expression.Modifier);
        }
        catch (SqlException)
        {
            return expression;      // the error is raised if a row gets this far
        }
    }

    private sealed record Halves(RowDecoder First, RowDecoder? Rest);

    private sealed record Traveller(byte[]? Bytes, RowStage? Stage);

    internal sealed class Page(PushdownProgram program, RowSink? sink = null) : IScanResult
    {
        private readonly RowSink _sink = sink ?? (program.Stage ?? CollectStage.Instance).Begin(program.Run);
        private readonly SqlValue[] _row = [.. program.Seed];
        private readonly RowDecoder _first = program.Split.First;
        private readonly RowDecoder? _rest = program.Split.Rest;
        private readonly BoundExpression[] _filter = program.Filter;
        private readonly StatementRun _run = program.Run;
        private readonly CancellationToken _cancellation = program.Run.Cancellation;
        private readonly bool _givesEntries = program.Stage is null;

        /// <summary>The number of entries that were read into the page on this node.</summary>
        public int Count { get; private set; }

        /// <summary>The number of entries that another node has read for the page.</summary>
        public int RemoteCount { get; init; }

        public bool IsFull => _sink.IsFull;

        /// <summary>See <see cref="IScanResult.NoteRest"/>.</summary>
        public ReadOnlyMemory<byte>? Rest { get; private set; }

        public IEnumerable<List<SqlValue[]>>? Received { private get; init; }

        /// <summary>Returns the page's result rows. May be called only once.</summary>
        public IEnumerable<List<SqlValue[]>> Finish() => (Received ?? [_sink.Finish()]).Where(static rows => rows.Count > 0);

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            _cancellation.ThrowIfCancellationRequested();
            Count++;
            _first.Read(key, value, _row);
            foreach (BoundExpression condition in _filter)
            {
                if (condition.Evaluate(_row, _run) is not { IsNull: false, Boolean: true })
                    return;
            }

            _rest?.Read(key, value, _row);
            _sink.Add(_givesEntries ? [SqlValue.From(key.ToArray()), SqlValue.From(value.ToArray())] : _row);
        }

        public void NoteRest(ReadOnlyMemory<byte>? lowestKey) => Rest = lowestKey;
    }

    private sealed class GuestPage : IScanResult
    {
        // Ends a page well before the requester's timeout, however slow the expressions are.
        private static readonly TimeSpan s_timeMax = TimeSpan.FromMilliseconds(200);
        private readonly PushdownCodec.Answer _answer;
        private readonly Page _page;
        private readonly long _begun = TimeProvider.System.GetTimestamp();
        private bool _hasFailed;

        public GuestPage(PushdownProgram program)
        {
            _answer = new(program);
            _page = new(program, program.Stage is CollectStage ? _answer : null);
        }

        public bool IsFull =>
            _hasFailed || _page.IsFull || (_page.Count % 16 == 1 && TimeProvider.System.GetElapsedTime(_begun) > s_timeMax);

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            try
            {
                _page.Add(key, value);
            }
            catch (SqlException)
            {
                _hasFailed = true;
            }
        }

        public byte[]? TryEncode()
        {
            if (_hasFailed)
                return null;
            foreach (SqlValue[] row in _page.Finish().SelectMany(static rows => rows))
                _answer.Add(row);
            return _answer.ToArray(_page.Count);
        }
    }
}
