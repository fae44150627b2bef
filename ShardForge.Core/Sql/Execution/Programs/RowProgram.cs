using ShardForge.Replication.Reads;
using ShardForge.Sql.Encodings;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Programs;

/// <summary>What a scan does with the entries of a table at the leaders of their shards.</summary>
/// <remarks><code>
/// entry ─► RowDecoder ─► filter ─► RowStage: CollectStage, TopStage, GroupStage, before them any PassingStage ─► rows
/// </code>
/// One row is used again for all entries of a page. <see cref="ProgramCodec"/> sends a program to other nodes.</remarks>
/// <param name="Decoder">Which columns are read, and where they go.</param>
/// <param name="Filter">Steady, see <see cref="PureExpressions"/>.</param>
/// <param name="Stage">Null: the result has the entries that pass the filter, each as a row of its key and its value.</param>
/// <param name="Seed">What each row begins as.</param>
/// <param name="Run">The statement.</param>
internal sealed record RowProgram(RowDecoder Decoder, BoundExpression[] Filter, RowStage? Stage, SqlValue[] Seed, StatementRun Run)
    : IScanProgram
{
    /// <summary>It came from another node, to which an error is not told: that node gets the entries and meets it itself.</summary>
    public bool IsGuest { get; init; }

    public byte[]? Encoded => Travelling.Bytes;

    public bool ReadsKeys => Stage is null || Decoder.Key.Length > 0;

    // A stage that cannot travel runs here, on the rows that the other node's filter has passed.
    private Traveller Travelling => field ??= ProgramCodec.TryEncode(this, Stage) is { } whole ? new(whole, Stage)
        : new(Stage is null ? null : TryEncodeFilter([.. Filter, .. Demands]) ?? TryEncodeFilter(Filter), CollectStage.Instance);

    private IEnumerable<BoundExpression> Demands => Stage!.Demands.Where(demand => SlotFinder.All([demand]).All(Decoder.Fills));

    private Halves Split => field ??= SplitDecoder();

    public IScanResult Begin() => IsGuest ? new GuestPage(this) : new Page(this);

    public IScanResult Decode(ReadOnlySpan<byte> result)
    {
        IEnumerable<SqlValue[]> rows = ProgramCodec.DecodeRows(this, Travelling.Stage, result.ToArray());
        return new Page(this)
        {
            Received = Travelling.Stage is CollectStage ? Stage!.Apply(rows, Run)
                : [[.. rows.Select(static row => row.AsSpan().ToArray())]],
        };
    }

    /// <summary>The same for many rows: the parts of the filter that are equal for all of them are computed now.</summary>
    public RowProgram WithConstants() => new(Decoder, Array.ConvertAll(Filter, Fold), Stage, Seed, Run);

    // The columns that the filter reads, and those that are decoded only for rows that have passed it.
    private Halves SplitDecoder()
    {
        if (Filter.Length == 0)
            return new(Decoder, Rest: null);
        bool isKeyFirst = Array.Exists(Decoder.Key, each => IsFilteredBy(each.Place));
        StoredField[] first = Array.FindAll(Decoder.Stored, each => IsFilteredBy(each.Place));
        StoredField[] later = Array.FindAll(Decoder.Stored, each => !IsFilteredBy(each.Place));
        RowDecoder rest = new(Decoder.PrefixBytes, isKeyFirst ? [] : Decoder.Key, later);
        return rest is { Key: [], Stored: [] } ? new(Decoder, Rest: null)
            : new(Decoder with { Key = isKeyFirst ? Decoder.Key : [], Stored = first }, rest);
    }

    private bool IsFilteredBy(int place) => Array.Exists(Filter, each => SlotFinder.Any(each, read => read == place));

    private byte[]? TryEncodeFilter(BoundExpression[] filter) =>
        ProgramCodec.TryEncode(new RowProgram(Decoder, filter, CollectStage.Instance, Seed, Run), CollectStage.Instance);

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
            return expression;      // a row meets the error, if one comes so far
        }
    }

    private sealed record Halves(RowDecoder First, RowDecoder? Rest);

    private sealed record Traveller(byte[]? Bytes, RowStage? Stage);

    internal sealed class Page(RowProgram program, RowSink? sink = null) : IScanResult
    {
        private readonly RowSink _sink = sink ?? (program.Stage ?? CollectStage.Instance).Begin(program.Run);
        private readonly SqlValue[] _row = [.. program.Seed];
        private readonly RowDecoder _first = program.Split.First;
        private readonly RowDecoder? _rest = program.Split.Rest;
        private readonly BoundExpression[] _filter = program.Filter;
        private readonly StatementRun _run = program.Run;
        private readonly CancellationToken _cancellation = program.Run.Cancellation;
        private readonly bool _givesEntries = program.Stage is null;

        /// <summary>Entries that were read into it on this node.</summary>
        public int Count { get; private set; }

        public bool IsFull => _sink.IsFull;

        /// <summary>See <see cref="IScanResult.NoteRest"/>.</summary>
        public ReadOnlyMemory<byte>? Rest { get; private set; }

        public IEnumerable<List<SqlValue[]>>? Received { private get; init; }

        /// <summary>Read once.</summary>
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
        // Well within the time that the sender waits for one answer, however slow the expressions are.
        private static readonly TimeSpan s_timeMax = TimeSpan.FromMilliseconds(200);
        private readonly ProgramCodec.Answer _answer;
        private readonly Page _page;
        private readonly long _begun = TimeProvider.System.GetTimestamp();
        private bool _hasFailed;

        public GuestPage(RowProgram program)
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
            return _answer.ToArray();
        }
    }
}
