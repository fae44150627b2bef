using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>Runs one call of a PL/pgSQL routine, or one DO block.</summary>
/// <remarks>
/// Steps that need not wait run in a plain loop. The FOR loops, subtransactions and handlers that are open form a stack, and each covers a
/// range of steps. A jump or an error closes those that it leaves.
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "RunAsync releases the result's memory when it ends.")]
internal sealed class BlockRunner
{
    private const int StepsPerTurn = 32, Ended = int.MaxValue;

    // The statement whose time slice all nested calls share, so that a recursion of short calls yields too.
    private readonly StatementRun _outermost;
    private readonly StatementRun _caller;
    private readonly SqlType _resultType;
    private BlockSql? _sql;
    private BlockResult? _result;
    private SqlException? _raised;
    private Datum? _returned;
    private string? _place;
    private int _at;

    public BlockRunner(BlockProgram program, BlockContext context, DeclaredTypes types, SqlType resultType, StatementRun caller)
    {
        (Program, Context, _resultType, _caller) = (program, context, resultType, caller);
        Variables = new BlockVariables(program, context, types);
        Variables.SetFound(isFound: false);
        _outermost = Outer?._outermost ?? caller;
        Inserts = program.IsTrigger ? caller.TriggerInserts : null;
        context.Frame.Routine = this;
    }

    public BlockProgram Program { get; }

    public BlockContext Context { get; }

    public BlockVariables Variables { get; }

    /// <summary>The routine that called this one, if that is in PL/pgSQL too.</summary>
    public BlockRunner? Outer => Context.Frame.Outer?.Routine as BlockRunner;

    public BlockSql Sql => _sql ??= new BlockSql(this, _caller);

    public BlockStatements Statements => new(this);

    public BlockCursors Cursors => new(this);

    public BlockResult Result => _result ??= new BlockResult(this, _resultType, _caller);

    /// <summary>The values that the earlier steps of the current statement have computed.</summary>
    public List<Datum> Operands => field ??= [];

    /// <summary>The names of the parameters, if this runs a statement such as CREATE TABLE AS for a function in SQL.</summary>
    public VariableNames? OperandNames { get; set; }

    /// <summary>The index of the next step.</summary>
    public int Next { get; set; }

    public long RowCount { get; set; }

    public OpenRegion? Innermost { get; private set; }

    public IEnumerable<OpenRegion> Regions
    {
        get
        {
            for (OpenRegion? region = Innermost; region is not null; region = region.Outer)
                yield return region;
        }
    }

    /// <summary>The inserts that are not written yet. It is empty in a subtransaction, whose handlers must see their errors.</summary>
    public InsertBatch? Inserts { get; set; }

    public bool IsInSubtransaction
    {
        get
        {
            OpenRegion? region = Innermost;
            while (region is not (null or Subtransaction))
                region = region.Outer;
            return region is not null;
        }
    }

    private bool HasInserts => Inserts is { IsEmpty: false };

    // An insert came before the call's error, so the insert's own error counts.
    private bool MustFlush => HasInserts && (_raised is not null || Inserts != _caller.TriggerInserts);

    /// <summary>The error of the innermost running handler, or null outside all handlers.</summary>
    public SqlException? Handled => Regions.OfType<RunningHandler>().FirstOrDefault()?.Error;

    /// <summary>Whether the call has returned without having run a statement; see <see cref="IdleFrames"/>.</summary>
    public bool IsIdle => _place is not null && _sql is null && Innermost is null;

    /// <summary>Prepares an idle frame for another call, unless the session's settings or role have changed since.</summary>
    public bool TryReset()
    {
        if (!IsIdle || !Context.HasCurrentSettings)
            return false;
        (_result, _returned, _place, Next, RowCount) = (null, null, null, 0, 0);
        Variables.Reset();
        return true;
    }

    /// <summary>Runs the call. A short one that never waits ends in its first turn, without the cost of a state machine.</summary>
    public ValueTask<SqlValue> RunAsync()
    {
        ValueTask turn;
        try
        {
            turn = RunTurnAsync();
        }
        catch (Exception error)
        {
            turn = ValueTask.FromException(error);
        }

        return turn.IsCompletedSuccessfully && Next >= Program.Steps.Count && _raised is null && Innermost is null && _result is null
            && !MustFlush ? new(Finish()) : RunRestAsync(turn);
    }

    private async ValueTask<SqlValue> RunRestAsync(ValueTask turn)
    {
        try
        {
            do
            {
                try
                {
                    (ValueTask begun, turn) = (turn, default);
                    await begun.ConfigureAwait(false);
                    while (Next < Program.Steps.Count)
                        await RunTurnAsync().ConfigureAwait(false);
                }
                catch (Exception error) when (ToRaised(error) is { } caught)
                {
                    _raised = caught;
                }

                if (MustFlush)
                    await FlushAsync().ConfigureAwait(false);
            }
            while (_raised is not null && await TryHandleAsync().ConfigureAwait(false));
            return _raised is null ? Finish() : throw _raised;
        }
        finally
        {
            while (Innermost is not null)
                await LeaveAsync().ConfigureAwait(false);
            _result?.Dispose();
        }
    }

    private ValueTask RunTurnAsync()
    {
        Context.Cancellation.ThrowIfCancellationRequested();
        if (Context.Frame.IsSynchronous)
            StackGuard.Check();
        else if (_outermost.YieldIfDue(StepsPerTurn / 4) is { IsCompleted: false } pause)
            return YieldAsync(pause);
        return Inserts?.IsOverdue() == true ? FlushAsync() : RunSomeAsync();
    }

    private static async ValueTask YieldAsync(ThreadPoolYield pause) => await pause;

    private ValueTask RunSomeAsync()
    {
        ReadOnlySpan<BlockStep> steps = CollectionsMarshal.AsSpan(Program.Steps);
        for (int left = StepsPerTurn; left > 0 && Next < steps.Length; left--)
        {
            BlockStep step = steps[_at = Next++];
            if (step.Value is { } sql)
            {
                BlockBinding binding = Context.Plans.GetValue(sql, this);
                if (!binding.IsPlain)
                    return HasInserts && !binding.IgnoresInserts ? FlushAndRepeatAsync() : ComputeAsync(step, binding);
                if (binding.ExtendedSlot < 0 || binding.ExtendedSlot != step.Slot || !Variables.TryAppend(binding))
                    Apply(step, Variables.Evaluate(binding));
            }
            else if (step.Insert is { } insert && Sql.TryBatch(insert))
            {
                if (Inserts!.IsFull)
                    return FlushAsync();
            }
            else if (step.FlushesInserts && HasInserts)
            {
                return FlushAndRepeatAsync();
            }
            else if (step.RunAsync is null)
            {
                step.Run?.Invoke(this, Datum.Null);
            }
            else
            {
                ValueTask running = step.RunAsync(this);
                if (!running.IsCompletedSuccessfully)
                    return running;
            }
        }

        return default;
    }

    private ValueTask FlushAndRepeatAsync()
    {
        Next--;
        return FlushAsync();
    }

    private async ValueTask FlushAsync()
    {
        try
        {
            await Inserts!.FlushAsync().ConfigureAwait(false);
        }
        catch (SqlException error)
        {
            (_raised, Next) = (error, Ended);
        }
    }

    private ValueTask ComputeAsync(BlockStep step, BlockBinding binding)
    {
        ValueTask<Datum> value = binding.Value is not null && Sql.CanComputeNow(binding)
            ? Sql.ComputeAsync(step.Value!, binding) : Statements.EvaluateAsync(step.Value!);
        if (!value.IsCompletedSuccessfully)
            return ApplyAsync(step, value);
        Apply(step, value.Result);
        return default;
    }

    private async ValueTask ApplyAsync(BlockStep step, ValueTask<Datum> value) => Apply(step, await value.ConfigureAwait(false));

    private void Apply(BlockStep step, Datum value)
    {
        if (step.Slot >= 0)
            Variables.Store(step.Slot, value);
        else
            step.Run!(this, value);
    }

    public Datum[] TakeOperands()
    {
        Datum[] operands = [.. Operands];
        Operands.Clear();
        return operands;
    }

    public void AssignPart(BlockTarget target, Datum value)
    {
        Variables.Assign(target, value, target.Path is [{ Field: not null }] ? [] : CollectionsMarshal.AsSpan(Operands));
        if (target.Path is not [{ Field: not null }])
            Operands.Clear();
    }

    // ---- regions

    public void Enter(OpenRegion region) => (region.Outer, Innermost) = (Innermost, region);

    public ValueTask JumpAsync(JumpTarget target)
    {
        Next = target.At;
        return Innermost?.Contains(Next) == false ? LeaveOthersAsync() : default;
    }

    private async ValueTask LeaveOthersAsync()
    {
        while (Innermost?.Contains(Next) == false)
        {
            if (Innermost is BlockLoop loop)
                Variables.SetFound(loop.HasRun);
            await LeaveAsync().ConfigureAwait(false);
        }
    }

    private ValueTask LeaveAsync()
    {
        OpenRegion region = Innermost!;
        Innermost = region.Outer;
        return region.CloseAsync();
    }

    /// <summary>Starts the next iteration of the innermost FOR loop, or leaves it. This is the last step of the loop.</summary>
    public ValueTask AdvanceAsync()
    {
        BlockLoop loop = (BlockLoop)Innermost!;
        if (!loop.TryAdvance(Variables))
            return HasInserts && loop is not (CountingLoop or ArrayLoop) ? FlushAndRepeatAsync() : RefillAsync(loop);
        (loop.HasRun, Next) = (true, loop.Region.Start.At);
        return default;
    }

    private async ValueTask RefillAsync(BlockLoop loop)
    {
        if (await loop.FillAsync().ConfigureAwait(false))
            Next--;
        else
            await LeaveOthersAsync().ConfigureAwait(false);
    }

    // ---- the end of the call

    public void Return(Datum value) => (_returned, Next) = (value, Ended);

    // The result is converted outside of all blocks, so no handler of the routine sees an error in that.
    private SqlValue Finish()
    {
        try
        {
            _place = _returned is null ? "" : " while casting return value to function's return type";
            return Program.Routine is { ReturnsSet: false, IsProcedure: false } && Program.OutputSlots.Length == 0
                && _returned is { } value && ReferenceEquals(value.Type, _resultType) ? value.Value : Result.Finish(_returned);
        }
        catch (SqlException error)
        {
            throw error.Inside(Describe(withStatement: false));
        }
    }

    // ---- errors

    /// <summary>Raises an error without throwing it, which is much cheaper if a handler of this call catches it.</summary>
    public void Raise(SqlException error) => (_raised, Next) = (error.Inside(Describe(withStatement: false)), Ended);

    public void RaiseAgain() => (_raised, Next) = (Handled ?? throw new SqlException(
        SqlState.DiagnosticsWithoutHandler, "RAISE without parameters cannot be used outside an exception handler"), Ended);

    /// <summary>Returns an exception with this call's context, or null if it has to pass unchanged.</summary>
    private SqlException? ToRaised(Exception error)
    {
        // The calling statement would restart, and so repeat what has been committed.
        SqlException? sql = error is StatementOutdatedException && _sql is { HasEndedTransaction: true }
            ? ErrorTranslation.Translate(error)
            : error is OperationCanceledException ? Regions.OfType<Subtransaction>().Select(static each => each.Trap?.Error)
                .FirstOrDefault(static each => each is not null)
            : BlockErrors.ToCatchable(error) is { } caught && (error is SqlException || FindHandler(caught) is not null) ? caught : null;
        return sql?.Inside(Describe(withStatement: sql.Position == 0));
    }

    private (Subtransaction Region, ErrorHandler Handler)? FindHandler(SqlException error)
    {
        for (OpenRegion? region = Innermost; region is not null; region = region.Outer)
        {
            if (region is Subtransaction part && part.Clause.Handlers.FirstOrDefault(each => each.Catches(error)) is { } handler)
                return (part, handler);
        }

        return null;
    }

    private async ValueTask<bool> TryHandleAsync()
    {
        if (BlockErrors.ToCatchable(_raised!) is not { } error || FindHandler(error) is not (Subtransaction region, ErrorHandler handler))
            return false;
        if (error.SqlState == SqlState.Cancelled)
            region.Trap?.Catch();
        (error, _raised) = (Authorization.Redact(error, Context.Evaluation), null);
        while (Innermost != region.Outer)
            await LeaveAsync().ConfigureAwait(false);
        if (_sql is not null)
            await _sql.RollBackAsync(region).ConfigureAwait(false);
        Operands.Clear();
        Enter(new RunningHandler(region.Clause, error));
        Variables.Set(region.Clause.StateSlot, SqlValue.From(error.SqlState));
        Variables.Set(region.Clause.StateSlot + 1, SqlValue.From(error.Message));
        Next = handler.Start.At;
        return true;
    }

    /// <summary>Returns this call's lines in the context of an error.</summary>
    public string Describe(bool withStatement) => (withStatement && _sql?.Running is { } statement ? $"{statement}\n" : "")
        + Program.Describe(Context.Catalog, Context.Evaluation)
        + (_place ?? $" line {Program.Steps[_at].Line} {Program.Steps[_at].Place}");
}
