using System.Diagnostics;
using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>
/// Records metrics and traces for a node's client calls: one sample in the operation duration histogram and one span per call.
/// </summary>
/// <remarks>
/// <code>
/// return _calls.Begin(DatabaseCall.Put).End(WriteOneAsync(...));      // Begin is evaluated before the argument
/// </code>
/// Without a listener this costs three field reads, and the task is returned unchanged.
/// <para>Gets that the node answers from memory are sampled by <see cref="SampledGets"/>.</para>
/// </remarks>
internal sealed class CallMeter
{
    public const string StatusTag = "db.response.status_code";

    private const long NotMeasured = 0, NotTimed = -1;
    private const string SystemTag = "db.system.name", NamespaceTag = "db.namespace", OperationTag = "db.operation.name";
    private const string ErrorTag = "error.type", QueryTag = "db.query.text", SummaryTag = "db.query.summary";

    /// <summary>The operation names, indexed by <see cref="DatabaseCall"/>.</summary>
    private static readonly string[] s_names =
    [
        "get", "get_many", "put", "delete", "delete_range", "write_batch", "compare_and_set", "change", "scan", "run_transaction", "commit",
    ];

    private readonly SampledGets _quickGets = new();
    private readonly KeyValuePair<string, object?> _node, _system = new(SystemTag, "shardforge"), _namespace;
    private readonly KeyValuePair<string, object?>[][] _tags = new KeyValuePair<string, object?>[s_names.Length][];    // by call
    private Instruments? _instruments;

    /// <param name="node">The node's tag.</param>
    /// <param name="clusterName">The name of the node's cluster.</param>
    public CallMeter(KeyValuePair<string, object?> node, string clusterName)
    {
        (_node, _namespace) = (node, new(NamespaceTag, clusterName));
        for (int call = 0; call < _tags.Length; call++)
            _tags[call] = [_system, _namespace, new(OperationTag, s_names[call]), node];
    }

    /// <summary>Whether a tracing listener is attached.</summary>
    public bool IsTraced => CallTracing.Source.HasListeners();

    /// <summary>Whether somebody listens to the durations or spans of SQL statements.</summary>
    public bool WantsStatements => _instruments is { Operations.Enabled: true } || IsTraced;

    private bool IsOn => _instruments is { } all && (all.Operations.Enabled || all.Conflicts.Enabled || IsTraced);

    /// <summary>Starts recording on the given instruments.</summary>
    public void RecordOn(Instruments instruments) => Volatile.Write(ref _instruments, instruments);

    /// <summary>
    /// Starts measuring a call. The call must start between this and <see cref="MeasuredCall.End(ValueTask)"/>, and must report errors only
    /// through its task.
    /// </summary>
    public MeasuredCall Begin(DatabaseCall call) => IsOn ? new(this, call, Stopwatch.GetTimestamp(), StartSpan(call)) : default;

    /// <summary>Starts measuring a get that is not traced.</summary>
    /// <returns>A value to pass to <see cref="EndGet"/>.</returns>
    public long BeginGet()
    {
        if (_instruments is not { Operations.Enabled: true })
            return NotMeasured;
        return _quickGets.IsTimed ? Stopwatch.GetTimestamp() : NotTimed;
    }

    /// <summary>Finishes measuring a get. Returns its task, or a wrapper that records when it completes.</summary>
    public ValueTask<byte[]?> EndGet(long begun, ValueTask<byte[]?> get)
    {
        if (begun == NotMeasured)
            return get;
        if (!get.IsCompletedSuccessfully)
            return new MeasuredCall(this, DatabaseCall.Get, begun == NotTimed ? Stopwatch.GetTimestamp() : begun, span: null).End(get);
        if (begun == NotTimed)
            _quickGets.Add();
        else
            _quickGets.Record(begun, _instruments!.Operations, _tags[(int)DatabaseCall.Get]);
        return get;
    }

    /// <summary>Starts the span of a SQL statement that began <paramref name="age"/> ago. The span becomes the current one.</summary>
    public Activity? StartStatement(string summary, string operation, string normalizedText, bool isOfRemoteClient, TimeSpan age) =>
        CallTracing.Source.StartActivity(isOfRemoteClient ? ActivityKind.Server : ActivityKind.Client,
            tags: [_system, _namespace, new(OperationTag, operation), new(SummaryTag, summary), new(QueryTag, normalizedText), _node],
            startTime: DateTimeOffset.UtcNow - age, name: summary);

    /// <summary>Records a SQL statement and ends its span. <paramref name="sqlState"/> is null if the statement succeeded.</summary>
    /// <remarks>The span gets no error message, because that may quote the user's data.</remarks>
    public void EndStatement(string operation, TimeSpan time, Activity? span, string? sqlState)
    {
        TagList tags = new() { _system, _namespace, { OperationTag, operation }, _node };
        if (sqlState is not null)
        {
            tags.Add(StatusTag, sqlState);
            tags.Add(ErrorTag, sqlState);
            span?.SetTag(StatusTag, sqlState).SetTag(ErrorTag, sqlState).SetStatus(ActivityStatusCode.Error);
        }

        _instruments?.Operations.Record(time.TotalSeconds, tags);
        if (span is null)
            return;

        // A query ends in whichever context reads its last row, and that context must keep its own span.
        Activity? current = Activity.Current;
        span.Dispose();
        if (current != span)
            Activity.Current = current;
    }

    /// <summary>Records the gets that were only counted so far. Called when metrics are collected.</summary>
    public void RecordRest()
    {
        if (_instruments is { Operations.Enabled: true } all)
            _quickGets.RecordRest(all.Operations, _tags[(int)DatabaseCall.Get]);
    }

    /// <summary>Measures the time spent producing an enumeration's items, excluding the consumer's time between them.</summary>
    public IAsyncEnumerable<T> Measure<T>(DatabaseCall call, IAsyncEnumerable<T> source) => IsOn ? EnumerateAsync(call, source) : source;

    private async IAsyncEnumerable<T> EnumerateAsync<T>(
        DatabaseCall call, IAsyncEnumerable<T> source, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        Activity? span = StartSpan(call), outer = span?.Parent;
        long ticks = 0;
        Exception? failure = null;
        IAsyncEnumerator<T> entries = source.GetAsyncEnumerator(cancellationToken);
        try
        {
            while (true)
            {
                long begun = Stopwatch.GetTimestamp();
                try
                {
                    // Each MoveNextAsync runs in the consumer's execution context, so the current span must be set every time.
                    if (span is not null)
                        Activity.Current = span;
                    if (!await entries.MoveNextAsync().ConfigureAwait(false))
                        break;
                }
                catch (Exception error)
                {
                    failure = error;
                    throw;
                }
                finally
                {
                    ticks += Stopwatch.GetTimestamp() - begun;
                    if (span is not null)
                        Activity.Current = outer;
                }

                yield return entries.Current;
            }
        }
        finally
        {
            await entries.DisposeAsync().ConfigureAwait(false);
            Record(call, Stopwatch.GetElapsedTime(0, ticks), span, failure);
        }
    }

    private Activity? StartSpan(DatabaseCall call) =>
        IsTraced ? CallTracing.Source.StartActivity(ActivityKind.Client, tags: _tags[(int)call], name: s_names[(int)call]) : null;

    private void Record(DatabaseCall call, TimeSpan time, Activity? span, Exception? failure)
    {
        Instruments instruments = _instruments!;
        KeyValuePair<string, object?>[] tags = _tags[(int)call];
        if (failure is null)
        {
            instruments.Operations.Record(time.TotalSeconds, tags);
        }
        else
        {
            string type = failure.GetType().FullName!;
            instruments.Operations.Record(time.TotalSeconds, [.. tags, new(ErrorTag, type)]);
            if (failure is TransactionConflictException)
                instruments.Conflicts.Add(1, _node);
            span?.SetTag(ErrorTag, type);
            span?.SetStatus(ActivityStatusCode.Error, failure.Message);
        }

        span?.Dispose();
    }

    /// <summary>A call being measured. The default value measures nothing.</summary>
    internal readonly struct MeasuredCall(CallMeter meter, DatabaseCall call, long begun, Activity? span)
    {
        private readonly CallMeter? _meter = meter;

        /// <summary>Returns the call's task, or a wrapper that records when it completes.</summary>
        public ValueTask End(ValueTask task) => _meter is null ? task : EndAsync(LeaveSpan(), task);

        /// <inheritdoc cref="End(ValueTask)"/>
        public ValueTask<T> End<T>(ValueTask<T> task) => _meter is null ? task : EndAsync(LeaveSpan(), task);

        /// <inheritdoc cref="End(ValueTask)"/>
        public Task<T> End<T>(Task<T> task) => _meter is null ? task : EndAsync(LeaveSpan(), new ValueTask<T>(task)).AsTask();

        // The task has already captured the span, so restore the caller's previous span.
        private MeasuredCall LeaveSpan()
        {
            if (span is not null)
                Activity.Current = span.Parent;
            return this;
        }

        private static async ValueTask EndAsync(MeasuredCall self, ValueTask task)
        {
            Exception? failure = null;
            try
            {
                await task.ConfigureAwait(false);
            }
            catch (Exception error)
            {
                failure = error;
                throw;
            }
            finally
            {
                self.Record(failure);
            }
        }

        private static async ValueTask<T> EndAsync<T>(MeasuredCall self, ValueTask<T> task)
        {
            Exception? failure = null;
            try
            {
                return await task.ConfigureAwait(false);
            }
            catch (Exception error)
            {
                failure = error;
                throw;
            }
            finally
            {
                self.Record(failure);
            }
        }

        private void Record(Exception? failure) => _meter!.Record(call, Stopwatch.GetElapsedTime(begun), span, failure);
    }
}

/// <summary>The kinds of client call, as named in metrics and spans.</summary>
internal enum DatabaseCall
{
    Get,
    GetMany,
    Put,
    Delete,
    DeleteRange,
    WriteBatch,
    CompareAndSet,
    Change,
    Scan,
    RunTransaction,
    Commit,
}
