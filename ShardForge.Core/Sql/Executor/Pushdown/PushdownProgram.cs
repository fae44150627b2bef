using System.Runtime.CompilerServices;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>The result of a page of a <see cref="PushdownProgram"/>.</summary>
internal interface IRankedResult : IScanResult
{
    /// <inheritdoc cref="RowSink.Rejects"/>
    bool Rejects(SqlValue firstKey);
}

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

    public bool ReadsKeys => false;

    public bool OnlyCounts => Filter.Length == 0 && Stage is { OnlyCounts: true } && Decoder.Stored.Length == 0;

    public bool PassesCacheBy { get; init; }

    public long Owner => Run.Owner;

    /// <summary>Whether the scan has proved to be large, so that preparations for each execution pay off.</summary>
    private bool IsLarge { get; init; }

    // A stage that cannot be serialized runs on this node, over the rows that passed the filter on the remote node.
    private Traveller Serialized => field ??= PushdownCodec.TryEncode(this, Stage) is { } whole ? new(whole, Stage)
        : new(Stage is null ? null : TryEncodeFilter([.. Filter, .. Demands]) ?? TryEncodeFilter(Filter), CollectStage.Instance);

    private IEnumerable<BoundExpression> Demands => Stage!.RuntimeFilters.Where(demand => SlotFinder.All([demand]).All(Decoder.Fills));

    private Step[] Steps => field ??= PlanSteps();

    public IScanBuffers? OpenBuffers() => new StatementBuffers(Run.Memory);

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
    public PushdownProgram WithConstants() => new(Decoder, Array.ConvertAll(Filter, Fold), Stage, Seed, Run) { IsLarge = true };

    // Each condition comes with the columns that it is the first to read. The last step decodes the others, for the rows that have passed.
    // A document is filtered where it is stored. The last step decodes it, unless the stage has no use for it.
    private Step[] PlanSteps()
    {
        IEnumerable<BoundExpression> keyTests = !IsLarge || Stage is null ? []
            : Stage.KeyFilters.Where(each => Decoder.Fills(each.Slot)).Select(static each => each.Filter.Value.On(each.Slot));
        List<StoredField> stored = [.. Decoder.Stored.Select(field => IsLarge && field.IsText ? field with { Repeated = new() } : field)];
        (KeyField[] key, int xmin) = (Decoder.Key, Decoder.XminSlot);
        List<Step> steps = [];
        foreach (BoundExpression? condition in Filter.Concat<BoundExpression?>(keyTests).Append(element: null))
        {
            HashSet<int>? read = condition is null ? null : [.. SlotFinder.All([condition])];
            bool readsKey = Array.Exists(key, each => read?.Contains(each.Slot) != false);
            DocumentFilter? document = stored.Find(each => each.IsDocument && read?.Contains(each.Slot) == true) is { } column
                ? DocumentFilter.TryCreate(Fold(condition!), column) : null;
            StoredField[] own = [.. stored.Where(each => read is null
                ? !each.IsDocument || MayUse(each.Slot) : read.Contains(each.Slot) && each != document?.Column)];
            stored.RemoveAll(each => own.Contains(each));
            steps.Add(new Step(new RowDecoder(Decoder.PrefixBytes, readsKey ? key : [], own) { XminSlot = xmin }, condition, document));
            (key, xmin) = (readsKey ? [] : key, -1);
        }

        return [.. steps];
    }

    private bool MayUse(int slot) => Stage is PartialAggregateStage { Keys: [] } totals
        ? SlotFinder.All(totals.Calls.SelectMany(static call => call.Reads).OfType<BoundExpression>()).Contains(slot) : Stage is not null;

    private byte[]? TryEncodeFilter(BoundExpression[] filter) =>
        PushdownCodec.TryEncode(new PushdownProgram(Decoder, filter, CollectStage.Instance, Seed, Run), CollectStage.Instance);

    private BoundExpression Fold(BoundExpression expression)
    {
        if (expression is ConstantValue)
            return expression;
        if (SlotFinder.Any(expression, Decoder.Fills))
        {
            return (expression as LogicValue)?.TryAsMembership(Fold)
                ?? SlotFinder.Rebuild(expression, [.. expression.Operands.Select(Fold)]) ?? expression;
        }

        try
        {
            return new ConstantValue(expression.Type, expression.Evaluate(Seed, Run), expression.Modifier);
        }
        catch (SqlException)
        {
            return expression;      // the error is raised if a row gets this far
        }
    }

    private sealed record Step(RowDecoder Decoder, BoundExpression? Condition, DocumentFilter? Document);

    private sealed record Traveller(byte[]? Bytes, RowStage? Stage);

    internal sealed class Page(PushdownProgram program, RowSink? sink = null) : IRankedResult
    {
        private readonly RowSink _sink = sink ?? (program.Stage ?? CollectStage.Instance).Begin(program.Run);
        private readonly SqlValue[] _row = [.. program.Seed];
        private readonly Step[] _steps = program.Steps;
        private readonly StatementRun _run = program.Run;
        private readonly CancellationToken _cancellation = program.Run.Cancellation;
        private readonly bool _givesEntries = program.Stage is null;

        // The rows from the first one that needs a large value on. Only the statement can read that, so they bypass the sink.
        private List<SqlValue[]>? _deferred;
        private long _deferredBytes;
        private DocumentFilter.Scratch? _scratch;

        public PushdownProgram Program { get; } = program;

        /// <summary>The number of entries that were read into the page on this node.</summary>
        public int Count { get; private set; }

        /// <summary>The number of entries that another node has read for the page.</summary>
        public int RemoteCount { get; init; }

        public bool IsFull => _sink.IsFull || _deferredBytes >= PlanNode.BatchBytesMax;

        public bool HasDeferred => _deferred is not null;

        /// <summary>See <see cref="IScanResult.NoteRest"/>.</summary>
        public ReadOnlyMemory<byte>? Rest { get; private set; }

        public IEnumerable<List<SqlValue[]>>? Received { private get; init; }

        /// <summary>Returns the result rows of a page that has deferred none. May be called only once.</summary>
        public IEnumerable<List<SqlValue[]>> TakeRows()
        {
            Invariant.Require(_deferred is null);
            return (Received ?? [_sink.Finish()]).Where(static rows => rows.Count > 0);
        }

        /// <summary>Returns the result rows of any page. May be called only once.</summary>
        public IAsyncEnumerable<List<SqlValue[]>> FinishAsync()
        {
            (List<SqlValue[]>? deferred, _deferred) = (_deferred, null);
            IAsyncEnumerable<List<SqlValue[]>> ready = TakeRows().ToAsyncEnumerable();
            return deferred is null ? ready : ready.Concat(
                Program.Stage!.ApplyAsync(LargeValueRows.FinishAllAsync(deferred, Program.Decoder, Program.Filter, _run), _run));
        }

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => Add(key, entry: null, value);

        public void Add(MvccCursor entry, ReadOnlySpan<byte> value) => Add([], entry, value);

        public void AddRun(int count)
        {
            Count += count;
            _sink.AddRun(count);
        }

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        private void Add(ReadOnlySpan<byte> key, MvccCursor? entry, ReadOnlySpan<byte> value)
        {
            _cancellation.ThrowIfCancellationRequested();
            Count++;
            if (_deferred is not null || Program.Decoder.NeedsLargeValues(value))
            {
                if (!FailsWithoutLargeValues(entry is null ? key : entry.Key, value))
                    Defer(entry is null ? key : entry.Key, value);
                return;
            }

            foreach (Step step in _steps)
            {
                step.Decoder.Read(entry is null || step.Decoder.Key.Length == 0 ? key : entry.Key, value, _row);
                if (step.Document is { } document ? !document.Holds(value, _scratch ??= new(_row, _run))
                    : step.Condition is { } condition && condition.Evaluate(_row, _run) is not { IsNull: false, Boolean: true })
                {
                    return;
                }
            }

            _sink.Add(_givesEntries ? EntryOf(entry is null ? key : entry.Key, value) : _row);
        }

        private bool FailsWithoutLargeValues(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            foreach (Step step in _steps)
            {
                if (step.Condition is null || step.Document is not null || step.Decoder.NeedsLargeValues(value))
                    break;
                step.Decoder.Read(key, value, _row);
                if (step.Condition.Evaluate(_row, _run) is not { IsNull: false, Boolean: true })
                    return true;
            }

            return false;
        }

        // An entry that cannot be filtered here is passed on, and its reader filters it.
        private void Defer(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            if (_givesEntries)
            {
                _sink.Add(EntryOf(key, value));
                return;
            }

            SqlValue[] row = [.. Program.Seed];
            (Program.Decoder with { KeepsPointers = true }).Read(key, value, row);
            if (!Program.Decoder.NeedsLargeValues(value) && !FilterNode.Holds(Program.Filter, row, _run))
                return;
            (_deferred ??= []).Add(row);
            _deferredBytes += StatementMemory.SizeOf(row) + key.Length;
        }

        private static SqlValue[] EntryOf(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
            [SqlValue.From(key.ToArray()), SqlValue.From(value.ToArray())];

        public bool Rejects(SqlValue firstKey) => _sink.Rejects(firstKey);

        public void NoteRest(ReadOnlyMemory<byte>? lowestKey) => Rest = lowestKey;
    }

    private sealed class GuestPage : IRankedResult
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
                _hasFailed |= _page.HasDeferred;
            }
            catch (SqlException)
            {
                _hasFailed = true;
            }
        }

        public void AddRun(int count) => _page.AddRun(count);

        public bool Rejects(SqlValue firstKey) => _page.Rejects(firstKey);

        public byte[]? TryEncode()
        {
            if (_hasFailed)
                return null;
            foreach (SqlValue[] row in _page.TakeRows().SelectMany(static rows => rows))
                _answer.Add(row);
            return _answer.ToArray(_page.Count);
        }
    }
}
