using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>One call. <paramref name="Catalog"/> is the catalog of the calling plan, for a call without a session.</summary>
internal sealed record RoutineInvocation(RoutineInstance Instance, SqlValue[] Arguments, CatalogImage Catalog)
{
    public TriggerCall? Trigger { get; init; }

    public EventCall? Event { get; init; }

    public SqlValue[]? OldRow { get; init; }

    public SqlValue[]? NewRow { get; init; }

    /// <summary>Whether the routine is called in the middle of an expression, and so must not wait.</summary>
    public bool IsSynchronous { get; init; }
}

/// <summary>What the planner and DDL need from PL/pgSQL, whose interpreter is in a later stage.</summary>
internal interface IProceduralLanguage
{
    /// <summary>Checks the syntax of a body, and the types of its variables.</summary>
    void Check(Routine routine, CatalogImage catalog, EvaluationContext evaluation);

    bool MayEndTransaction(Routine routine);

    /// <summary>Returns all SQL in a body, or null if some of it is known only when the body runs.</summary>
    IEnumerable<string>? ListStatements(Routine routine);

    /// <summary>Returns the fields of NEW and OLD that a trigger function may use, or null if it may use all.</summary>
    IReadOnlySet<string>? ListFields(Routine routine);

    ValueTask<SqlValue> RunAsync(RoutineInvocation call, EvaluationContext context, StatementRun caller);

    /// <summary>Starts a call in the frame that an earlier one from the same place has left. Returns false if there is none.</summary>
    bool TryRepeat(RoutineInstance instance, SqlValue[] arguments, StatementRun caller, out ValueTask<SqlValue> result);

    /// <summary>Runs a statement without a plan for a routine in SQL, and returns the context for the statements after it.</summary>
    ValueTask<EvaluationContext> RunUtilityAsync(string text, RoutineInvocation call, EvaluationContext context, StatementRun caller);
}

/// <summary>Calls a routine in any language. Its statements run in the caller's transaction.</summary>
/// <remarks>
/// A stable routine reads the caller's snapshot. Each statement of a volatile routine sees all writes of the transaction, and takes a new
/// snapshot at READ COMMITTED.
/// </remarks>
internal static class RoutineCall
{
    private const int DepthMax = 1_000;
    private const long BytesWithoutSessionMax = 256L * 1024 * 1024;

    // After this many nested calls, execution yields and continues on an empty stack.
    private const int SqlLevelsPerStack = 8, ProceduralLevelsPerStack = 32;

    /// <summary>The interpreter of PL/pgSQL, which <c>StageWiring</c> sets.</summary>
    public static IProceduralLanguage Language { get; set; } = null!;

    public static ConfiguredTaskAwaitable OnEmptyStack() => Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);

    public static CallFrame CreateFrame(StatementRun caller, bool isVolatile, RoutineInvocation? call = null)
    {
        caller.Cancellation.ThrowIfCancellationRequested();
        CallFrame? outer = caller.Context.Frame;
        bool isSynchronous = call?.IsSynchronous == true || outer?.IsSynchronous == true;
        return outer?.Depth >= DepthMax ? throw StackGuard.TooDeep()
            : new CallFrame((outer?.Depth ?? 0) + 1, isVolatile && !isSynchronous && outer?.MayWrite != false)
            {
                Outer = outer,
                Caller = caller.Access,
                IsSynchronous = isSynchronous,
                TriggerDepth = (outer?.TriggerDepth ?? 0) + (call?.Trigger is null ? 0 : 1),
                Event = call?.Event ?? outer?.Event,
                Transitions = call?.Trigger?.Transitions,
            };
    }

    public static ValueTask<SqlValue> RunAsync(RoutineInvocation call, StatementRun caller)
    {
        Routine routine = call.Instance.Routine;
        CallFrame frame = CreateFrame(caller, routine.Volatility == Volatility.Volatile, call);

        // The caller's text does not show every call: (item).price can stand for price(item).
        if (frame.IsSynchronous && !call.IsSynchronous && SelfContainedRoutines.CallsOf(routine) is null)
            throw SqlException.NotSupported($"Calling {routine.Name}, which uses tables or has to wait, from a function computed in place");
        return NeedsWrapper(routine, frame) ? RunAsync(call, frame, caller)
            : Language.RunAsync(call, Enter(routine, frame, caller), caller);
    }

    /// <summary>Whether a call is more than a run of the PL/pgSQL interpreter.</summary>
    public static bool NeedsWrapper(Routine routine, CallFrame frame) =>
        !routine.IsProcedural || routine.Settings.Count > 0 || ChangesStack(routine, frame);

    private static bool ChangesStack(Routine routine, CallFrame frame) =>
        !frame.IsSynchronous && frame.Depth % (routine.IsProcedural ? ProceduralLevelsPerStack : SqlLevelsPerStack) == 0;

    private static EvaluationContext Enter(Routine routine, CallFrame frame, StatementRun caller)
    {
        StackGuard.Check();
        return RoutinePlan.Enter(routine, caller.Context) with { Frame = frame, SkipsPrivilegeChecks = false };
    }

    private static async ValueTask<SqlValue> RunAsync(RoutineInvocation call, CallFrame frame, StatementRun caller)
    {
        Routine routine = call.Instance.Routine;
        if (ChangesStack(routine, frame))
            await OnEmptyStack();
        EvaluationContext context = Enter(routine, frame, caller);
        Action? restore = routine.Settings.Count > 0
            ? context.Server!.SessionAs<IPlannerSession>().ApplySettings(routine, ref context) : null;
        try
        {
            return routine.IsProcedural ? await Language.RunAsync(call, context, caller).ConfigureAwait(false)
                : await new SqlRoutineBody(call).RunAsync(context, caller).ConfigureAwait(false);
        }
        finally
        {
            restore?.Invoke();
        }
    }

    /// <summary>Calls a routine that is <see cref="SelfContainedRoutines">self-contained</see> in the middle of an expression.</summary>
    public static SqlValue Compute(RoutineInstance instance, CatalogImage catalog, SqlValue[] arguments, EvaluationContext context)
    {
        StatementRun caller = new()
        {
            Parameters = [],
            Context = context,
            Store = null!,
            Width = 0,
            Cancellation = context.GetCancellation(),
            Memory = context.Server?.SessionAs<IPlannerSession>().Memory ?? new StatementMemory(BytesWithoutSessionMax),
        };
        ValueTask<SqlValue> running = RunAsync(new RoutineInvocation(instance, arguments, catalog) { IsSynchronous = true }, caller);

        // Nothing may yield or wait in a synchronous frame. Each level of a recursion would block one more thread of the pool here.
        return running.IsCompleted ? running.GetAwaiter().GetResult() : running.AsTask().GetAwaiter().GetResult();
    }

    public static void CheckWrites(StatementPlan statement, EvaluationContext context)
    {
        // The routine's text does not show every call that waits: (n).pg_sleep can stand for pg_sleep(n).
        if (context.Frame!.IsSynchronous && (statement.TableLocks.Length > 0 || statement.MayWait))
            throw SqlException.NotSupported("Reading a table or waiting in a function that is computed in place");
        if (!statement.Writes)
            return;
        if (!context.Frame.MayWrite)
        {
            throw new SqlException(SqlState.FeatureNotSupported,
                $"{(statement.IsChange ? statement.Tag : "SELECT FOR UPDATE")} is not allowed in a non-volatile function");
        }

        context.Server!.SessionAs<IPlannerSession>().Transaction.RequireWritable(statement.Tag, statement.Catalog, statement.Targets);
    }

    /// <summary>Takes a statement's table locks. Returns false if a table has changed, so that it must be planned again.</summary>
    public static async ValueTask<bool> TryLockAsync(TransactionStore store, StatementPlan statement, CancellationToken cancellationToken)
    {
        try
        {
            await store.LockTablesAsync(statement, cancellationToken).ConfigureAwait(false);
            return true;
        }
        catch (StatementOutdatedException)
        {
            return false;
        }
    }
}
