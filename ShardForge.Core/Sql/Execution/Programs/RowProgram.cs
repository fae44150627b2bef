using ShardForge.Replication.Reads;
using ShardForge.Sql.Encodings;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Programs;

/// <summary>What a scan does with the entries of a table at the leaders of their shards.</summary>
/// <remarks><code>
/// entry ─► RowDecoder ─► filter ─► RowStage: CollectStage, TopStage, GroupStage, before them FilterStage and ProbeStage ─► rows
/// </code>
/// One row is used again for all entries of a page. <see cref="ProgramCodec"/> sends a program to other nodes.</remarks>
/// <param name="Decoder">Which columns are read, and where they go.</param>
/// <param name="Filter">Of <see cref="PureExpressions"/>.</param>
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
        : new(Stage is null ? null : ProgramCodec.TryEncode(this, CollectStage.Instance), CollectStage.Instance);

    public IScanResult Begin() => IsGuest ? new GuestPage(this) : new Page(this);

    public IScanResult Decode(ReadOnlySpan<byte> result)
    {
        List<SqlValue[]> rows = ProgramCodec.DecodeRows(this, Travelling.Stage, result);
        return new Page(this) { Received = ReferenceEquals(Travelling.Stage, Stage) ? [rows] : Apply(Stage!, rows, Run) };
    }

    /// <summary>Runs a stage over rows that are there already.</summary>
    public static IEnumerable<List<SqlValue[]>> Apply(RowStage stage, List<SqlValue[]> rows, StatementRun run)
    {
        for (int next = 0; next < rows.Count;)
        {
            RowSink sink = stage.Begin(run);
            while (next < rows.Count && !sink.IsFull)
                sink.Add(rows[next++]);
            if (sink.Finish() is { Count: > 0 } given)
                yield return given;
        }
    }

    private sealed record Traveller(byte[]? Bytes, RowStage? Stage);

    internal sealed class Page(RowProgram program) : IScanResult
    {
        private readonly RowSink _sink = (program.Stage ?? CollectStage.Instance).Begin(program.Run);
        private readonly SqlValue[] _row = [.. program.Seed];

        public bool IsFull => _sink.IsFull;

        /// <summary>See <see cref="IScanResult.NoteRest"/>.</summary>
        public ReadOnlyMemory<byte>? Rest { get; private set; }

        public IEnumerable<List<SqlValue[]>>? Received { private get; init; }

        /// <summary>Read once.</summary>
        public IEnumerable<List<SqlValue[]>> Finish() => (Received ?? [_sink.Finish()]).Where(static rows => rows.Count > 0);

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            program.Run.Cancellation.ThrowIfCancellationRequested();
            program.Decoder.Read(key, value, _row);
            foreach (BoundExpression condition in program.Filter)
            {
                if (condition.Evaluate(_row, program.Run) is not { IsNull: false, Boolean: true })
                    return;
            }

            _sink.Add(program.Stage is null ? [SqlValue.From(key.ToArray()), SqlValue.From(value.ToArray())] : _row);
        }

        public void NoteRest(ReadOnlyMemory<byte>? lowestKey) => Rest = lowestKey;
    }

    private sealed class GuestPage(RowProgram program) : IScanResult
    {
        // Well within the time that the sender waits for one answer, however slow the expressions are.
        private static readonly TimeSpan s_timeMax = TimeSpan.FromMilliseconds(200);

        private readonly Page _page = new(program);
        private readonly long _begun = TimeProvider.System.GetTimestamp();
        private int _count;
        private bool _hasFailed;

        public bool IsFull => _hasFailed || _page.IsFull || (_count % 16 == 1 && TimeProvider.System.GetElapsedTime(_begun) > s_timeMax);

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            try
            {
                _count++;
                _page.Add(key, value);
            }
            catch (SqlException)
            {
                _hasFailed = true;
            }
        }

        public byte[]? TryEncode() => _hasFailed ? null : ProgramCodec.EncodeRows(program, _page.Finish().SelectMany(static rows => rows));
    }
}
