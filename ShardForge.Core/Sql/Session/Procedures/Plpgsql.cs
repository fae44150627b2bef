using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Procedures.Compiling;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>The entry points of PL/pgSQL: checking a body, and running a routine, a trigger function or a DO block.</summary>
/// <remarks><code>
/// text ─► BlockCompiler ─► BlockProgram ─► BlockRunner ─► BlockVariables, with simple expressions from BlockPlans
///         once per version of a routine    once per call  └► BlockSql: the statements, with plans from BlockPlans
/// </code></remarks>
internal sealed class Plpgsql : IProceduralLanguage
{
    private static readonly ConditionalWeakTable<Routine, BlockProgram> s_programs = [];

    private static BlockProgram ProgramOf(Routine routine) =>
        s_programs.GetValue(routine, static routine => BlockCompiler.Compile(routine.Body, routine));

    public bool MayEndTransaction(Routine routine) => ProgramOf(routine).MayEndTransaction;

    public IEnumerable<string>? ListStatements(Routine routine) =>
        ProgramOf(routine) is { HasUnknownEffects: false, MayEndTransaction: false } program
            ? program.Texts.Select(static sql => sql.Text) : null;

    public IReadOnlySet<string>? ListFields(Routine routine)
    {
        try
        {
            return ProgramOf(routine).TriggerFields;
        }
        catch (SqlException)
        {
            // The call reports the error.
            return null;
        }
    }

    public void Check(Routine routine, CatalogImage catalog, EvaluationContext evaluation)
    {
        using Interrupts.Scope scope = Interrupts.Watch(evaluation.GetCancellation());
        BlockProgram program = BlockCompiler.Compile(routine.Body, routine);

        // The actual types of polymorphic arguments are not known yet, so integers stand in for them.
        SqlType[] inputs = [.. routine.InputTypes.Select(catalog.Types.Get).Select(static type => !PolymorphicTypes.Is(type) ? type
            : ((SqlType[])[SqlTypes.Int4, SqlTypes.Int4.Array, SqlTypes.Int4Range])
                .FirstOrDefault(each => PolymorphicTypes.Accepts(type, each), SqlTypes.Unknown))];
        CheckSyntax(program, evaluation);
        _ = new DeclaredTypes(program, inputs, catalog, evaluation);
    }

    private static void CheckSyntax(BlockProgram program, EvaluationContext evaluation)
    {
        foreach (EmbeddedSql sql in program.Texts)
        {
            try
            {
                _ = sql.CurrentOf is null ? sql.Parsed : null;
            }
            catch (SqlException error) when (error.SqlState == SqlState.FeatureNotSupported)
            {
                // The statement reports this if it is ever run.
            }
            catch (SqlException error)
            {
                throw error.Within($"SQL {(sql.IsExpression ? "expression" : "statement")} \"{sql.Source}\"");
            }
        }

        foreach (string name in program.Shadowing)
        {
            BlockErrors.ReportExtra(evaluation.Server?.Session as SqlSession, "shadowed_variables", SqlState.DuplicateAlias,
                $"variable \"{name}\" shadows a previously defined variable");
        }
    }

    public ValueTask<SqlValue> RunAsync(RoutineInvocation call, EvaluationContext context, StatementRun caller)
    {
        (RoutineInstance instance, TriggerCall? trigger) = (call.Instance, call.Trigger);
        BlockProgram program = (BlockProgram)(instance.Program ??= ProgramOf(instance.Routine));
        if ((program.IsTrigger && trigger is null) || (program.IsEventTrigger && call.Event is null))
            throw new SqlException(SqlState.FeatureNotSupported, "trigger functions can only be called as triggers");
        if (instance is { Routine.ReturnsSet: true, Result: { IsRow: true, Base.Fields: null } })
            throw new SqlException(SqlState.FeatureNotSupported, "set-valued function called in context that cannot accept a set");
        BlockRunner runner =
            Create(program, instance.Inputs, trigger, instance.Result, context.Server?.Catalog ?? call.Catalog, context, caller);
        if (trigger is not null)
            TriggerVariables.Set(runner.Variables, trigger, call.OldRow, call.NewRow);
        else if (call.Event is { } occasion)
            TriggerVariables.Set(runner.Variables, occasion);
        ValueTask<SqlValue> result = StartAsync(runner, instance, call.Arguments, caller);
        if (result.IsCompletedSuccessfully && runner.IsIdle && !RoutineCall.NeedsWrapper(instance.Routine, runner.Context.Frame)
            && call is { Trigger: null, Event: null, IsSynchronous: false })
            ((IdleFrames)(caller.IdleFrames ??= new IdleFrames())).Add(instance, runner);
        return result;
    }

    public bool TryRepeat(RoutineInstance instance, SqlValue[] arguments, StatementRun caller, out ValueTask<SqlValue> result)
    {
        BlockRunner? runner = ((IdleFrames?)caller.IdleFrames)?.Find(instance);
        result = runner is null ? default : StartAsync(runner, instance, arguments, caller);
        return runner is not null;
    }

    private static ValueTask<SqlValue> StartAsync(BlockRunner runner, RoutineInstance instance, SqlValue[] arguments, StatementRun caller)
    {
        int[] slots = runner.Program.InputSlots;
        for (int i = 0; i < slots.Length; i++)
        {
            if (runner.Variables.IsOpen(slots[i]))
                runner.Variables.Store(slots[i], new Datum(instance.Inputs[i], arguments[i]));
            else
                runner.Variables.Set(slots[i], arguments[i]);
        }

        // An earlier call of the same statement may have run DDL.
        if (caller.Store is StoreView { Owner.Catalog: { } current } && current != runner.Context.Catalog)
            runner.Sql.Synchronize();
        return runner.RunAsync();
    }

    public async ValueTask<EvaluationContext> RunUtilityAsync(
        string text, RoutineInvocation call, EvaluationContext context, StatementRun caller)
    {
        BlockProgram empty = BlockCompiler.Compile("begin end", routine: null);
        BlockRunner runner = Create(empty, [], trigger: null, SqlTypes.Void, context.Server!.Catalog, context, caller);
        runner.Context.Frame.Routine = null;
        runner.Operands.Add(Datum.Of(text));
        runner.Operands.AddRange(call.Instance.Inputs.Zip(call.Arguments, static (type, value) => new Datum(type, value)));
        runner.OperandNames = RoutinePlan.CreateParameters(call.Instance).Variables;
        await runner.Statements.RunAsync(sql: null, into: null).ConfigureAwait(false);
        return runner.Context.Evaluation;
    }

    private static BlockRunner Create(BlockProgram program, IReadOnlyList<SqlType> inputs, TriggerCall? trigger, SqlType result,
        CatalogImage catalog, EvaluationContext evaluation, StatementRun caller)
    {
        // The statement is the first of its transaction, so both have begun at the same time.
        if (program.MayEndTransaction && evaluation is { Frame.Depth: 1, Server.Session: SqlSession { Transaction.IsImplicit: true } })
            evaluation = evaluation with { StatementStart = evaluation.TransactionStart };
        BlockContext context = new(program, inputs, trigger, catalog, evaluation);
        return new BlockRunner(program, context, context.Plans.GetTypes(inputs, catalog, context.Evaluation), result, caller);
    }

    public static async ValueTask<SqlValue[]?> CallTriggerAsync(TriggerCall call, SqlValue[]? oldRow, SqlValue[]? newRow, StatementRun run)
    {
        bool returnsRow = call.IsForEachRow && call.When != "AFTER";
        RoutineInvocation invocation = new(new RoutineInstance(call.Function, [], returnsRow ? call.RowType : SqlTypes.Void), [],
            run.Context.Server!.Catalog)
        {
            Trigger = call,
            OldRow = oldRow,
            NewRow = newRow,
        };
        SqlValue row = await RoutineCall.RunAsync(invocation, run).ConfigureAwait(false);
        run.Context.Server?.FollowSettings();
        return !row.IsNull && returnsRow ? row.Record.Values : null;
    }

    /// <summary>Runs a client's DO statement.</summary>
    public static async ValueTask RunBlockAsync(Do block, SqlSession session, CancellationToken cancellationToken)
    {
        TransactionStore store = await session.Transaction.GetStoreAsync(beginsNow: true, cancellationToken).ConfigureAwait(false);
        store.Tables!.BeginStatement();
        await store.BeginStatementAsync(cancellationToken).ConfigureAwait(false);
        CatalogImage catalog =
            await store.ReadCatalogAsync(session.Engine.Catalogs, onlyReads: false, cancellationToken).ConfigureAwait(false);
        await RunBlockAsync(block, session.CreateRun(catalog, store, session.CreateContext(catalog), cancellationToken))
            .ConfigureAwait(false);
    }

    public static async ValueTask RunBlockAsync(Do block, StatementRun caller)
    {
        if (block.Language != Routine.Plpgsql)
        {
            throw block.Language is "sql" or "c" or "internal"
                ? new SqlException(SqlState.FeatureNotSupported, $"language \"{block.Language}\" does not support inline code execution")
                : new SqlException(SqlState.UndefinedObject, $"language \"{block.Language}\" does not exist");
        }

        EvaluationContext context = caller.Context with { Frame = RoutineCall.CreateFrame(caller, isVolatile: true) };
        if (context.Frame.Depth > 1)
            await RoutineCall.OnEmptyStack();
        StackGuard.Check();
        await Create(Compile(block, context), [], trigger: null, SqlTypes.Void, context.Server!.Catalog, context, caller).RunAsync()
            .ConfigureAwait(false);
    }

    private static BlockProgram Compile(Do block, EvaluationContext context)
    {
        using Interrupts.Scope scope = Interrupts.Watch(context.GetCancellation());
        BlockProgram program = BlockCompiler.Compile(block.Code, routine: null);
        if (context.Server!.Session.Settings.Find("check_function_bodies") is not ("off" or "false"))
            CheckSyntax(program, context);
        return program;
    }
}
