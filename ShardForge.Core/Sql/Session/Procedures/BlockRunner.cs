using System.Globalization;
using System.Text;
using ShardForge.Common;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>Interprets the PL/pgSQL of a DO block, inside the session's transaction.</summary>
/// <remarks>Running a step returns the EXIT, CONTINUE or RETURN that an enclosing block or loop must handle, or null.</remarks>
internal sealed class BlockRunner(SqlSession session, CancellationToken cancellationToken)
{
    private const int DepthMax = 16;
    private const int RoundsPerYield = 1_024;
    private const int FoundIndex = 0;

    private readonly BlockVariables _variables = new(session, cancellationToken);
    private SqlException? _handled;
    private long _rowCount;
    private long _rounds;

    /// <summary>The result of a SQL statement. <paramref name="Shape"/> is its row type, or null if it returns no rows.</summary>
    private sealed record Outcome(SqlType? Shape, List<SqlValue[]> Rows, long Count);

    /// <summary>The number of enclosing DO statements.</summary>
    private int Depth { get; init; }

    public async ValueTask RunAsync(Do block)
    {
        if (block.Language != "plpgsql")
            throw new SqlException(SqlState.UndefinedObject, $"language \"{block.Language}\" does not exist", block.Position);
        try
        {
            NestedBlock parsed = Depth < DepthMax ? Parse(block) : throw StackGuard.TooDeep();
            await _variables.ReloadAsync().ConfigureAwait(false);
            Declare("found", SqlTypes.Boolean, SqlValue.From(false));
            await RunAsync(parsed).ConfigureAwait(false);
        }
        catch (SqlException error)
        {
            throw error.Within("PL/pgSQL function inline_code_block");
        }
    }

    private NestedBlock Parse(Do block)
    {
        using Interrupts.Scope scope = Interrupts.Watch(cancellationToken);
        return new BlockParser(block.Code).Parse();
    }

    private PreparedText Parse(string text)
    {
        using Interrupts.Scope scope = Interrupts.Watch(cancellationToken);
        return new PreparedText(SqlParser.Parse(text), parameterNames: null);
    }

    private void Declare(string name, SqlType type, SqlValue value) =>
        _variables.Declare(new Declaration(name, Type: null, Value: null), new StatementParameter(type, value));

    private void SetFound(bool isFound) => _variables.Store(FoundIndex, new StatementParameter(SqlTypes.Boolean, SqlValue.From(isFound)));

    private async ValueTask<JumpStep?> RunAsync(IReadOnlyList<BlockStep> steps)
    {
        StackGuard.Check();
        foreach (BlockStep step in steps)
        {
            int count = _variables.Count;
            JumpStep? jump = step switch
            {
                JumpStep own => own,
                IfStep choice => await RunAsync(await ChooseAsync(choice).ConfigureAwait(false)).ConfigureAwait(false),
                LoopStep loop => await RunAsync(loop).ConfigureAwait(false),
                NestedBlock block => await RunAsync(block).ConfigureAwait(false),
                _ => await RunPlainAsync(step).ConfigureAwait(false),
            };
            _variables.Leave(count);
            if (jump is not null && (step.Label is null || jump.Target != step.Label))
                return jump;
        }

        return null;
    }

    private async ValueTask<JumpStep?> RunPlainAsync(BlockStep step)
    {
        if (step is AssignStep append && _variables.TryAppend(append.Target, append.Value))
            return null;
        if (step is AssignStep assign)
            _variables.Assign(assign.Target, await ComputeAsync(assign.Value).ConfigureAwait(false));
        else if (step is DiagnosticsStep get)
            _variables.Assign(get.Target, new StatementParameter(SqlTypes.Text, SqlValue.From(Diagnose(get.Item) ?? "")));
        else if (step is RaiseStep raise)
            await RaiseAsync(raise).ConfigureAwait(false);
        else
            await RunAsync((SqlStep)step).ConfigureAwait(false);
        return null;
    }

    private async ValueTask<JumpStep?> RunAsync(NestedBlock block)
    {
        foreach (Declaration variable in block.Variables)
        {
            StatementParameter value = variable.Value is null
                ? new(SqlTypes.Record, SqlValue.Null) : await ComputeAsync(variable.Value).ConfigureAwait(false);
            _variables.Declare(variable, value.Type == SqlTypes.Unknown ? value with { Type = SqlTypes.Text } : value);
        }

        if (block.Handlers.Count == 0)
            return await RunAsync(block.Steps).ConfigureAwait(false);
        (SqlException? outer, int count) = (_handled, _variables.Count);
        Action undo = await session.Transaction.BeginSubtransactionAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            return await RunAsync(block.Steps).ConfigureAwait(false);
        }
        catch (SqlException error) when (block.Handlers.Any(handler => handler.Catches(error)))
        {
            undo();
            _handled = error;
        }
        finally
        {
            session.Transaction.EndSubtransaction();
        }

        _variables.Leave(count);
        await _variables.ReloadAsync().ConfigureAwait(false);
        Declare("sqlstate", SqlTypes.Text, SqlValue.From(_handled.SqlState));
        Declare("sqlerrm", SqlTypes.Text, SqlValue.From(_handled.Message));
        JumpStep? jump = await RunAsync(block.Handlers.First(handler => handler.Catches(_handled)).Steps).ConfigureAwait(false);
        _handled = outer;
        return jump;
    }

    private async ValueTask<IReadOnlyList<BlockStep>> ChooseAsync(IfStep choice)
    {
        foreach ((string condition, IReadOnlyList<BlockStep> steps) in choice.Branches)
        {
            if (await HoldsAsync(condition).ConfigureAwait(false))
                return steps;
        }

        return choice.Else ?? throw ConditionNames.Error("case_not_found", "case not found");
    }

    // ---- loops

    private async ValueTask<JumpStep?> RunAsync(LoopStep loop)
    {
        using StatementMemory.Share memory = session.Memory.Open();
        Func<long, bool>? enter = loop switch
        {
            CountingLoop counting => await StartAsync(counting).ConfigureAwait(false),
            QueryLoop rows => await StartAsync(rows.Query, memory).ConfigureAwait(false),
            _ => null,
        };
        JumpStep? jump = null;
        long round = 0;
        for (; jump is null
            && (enter?.Invoke(round) ?? (loop.Condition is null || await HoldsAsync(loop.Condition).ConfigureAwait(false))); round++)
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (++_rounds % RoundsPerYield == 0)
                await ThreadPoolYield.Wait();
            jump = await RunAsync(loop.Steps).ConfigureAwait(false);
            if (jump?.Kind == JumpKind.Continue && (jump.Target ?? loop.Label) == loop.Label)
                jump = null;
        }

        if (enter is not null)
            SetFound(round > 0);
        return jump is { Kind: JumpKind.Exit, Target: null } ? null : jump;
    }

    /// <returns>A function that sets the loop variable for an iteration, and returns false when the loop is over.</returns>
    private async ValueTask<Func<long, bool>> StartAsync(CountingLoop loop)
    {
        long first = await ComputeBoundAsync(loop.First).ConfigureAwait(false);
        long last = await ComputeBoundAsync(loop.Last).ConfigureAwait(false);
        long increment = await ComputeBoundAsync(loop.Increment).ConfigureAwait(false);
        if (increment <= 0)
            throw new SqlException(SqlState.InvalidParameterValue, "BY value of FOR loop must be greater than zero");
        int index = _variables.Count;
        Declare(loop.Variable, SqlTypes.Int4, SqlValue.Null);
        return round =>
        {
            long value = first + (round * (loop.IsReverse ? -increment : increment));
            _variables.Store(index, new StatementParameter(SqlTypes.Int4, SqlValue.From(value)));
            return loop.IsReverse ? value >= last : value <= last;
        };
    }

    /// <summary>Starts a FOR loop over a query. All rows are read first, so the loop does not see what its body writes.</summary>
    private async ValueTask<Func<long, bool>> StartAsync(SqlStep query, StatementMemory.Share memory)
    {
        Outcome outcome = await QueryAsync(query, memory).ConfigureAwait(false);
        _variables.Assign(query.Into, outcome.Shape
            ?? throw new SqlException(SqlState.SyntaxError, "FOR needs a statement that returns rows"), outcome.Rows.FirstOrDefault([]));
        return round =>
        {
            if (round < outcome.Rows.Count)
                _variables.Assign(query.Into, outcome.Shape, outcome.Rows[(int)round]);
            return round < outcome.Rows.Count;
        };
    }

    // ---- errors and notices

    private async ValueTask RaiseAsync(RaiseStep raise)
    {
        if (raise is { Message: null, Options.Count: 0 })
            throw Handled;
        string[] parts = (raise.Message ?? "").Replace("%%", "\0", StringComparison.Ordinal).Split('%');
        StringBuilder text = new(parts[0]);
        for (int i = 0; i < raise.Arguments.Count; i++)
            text.Append(_variables.Format(await ComputeAsync(raise.Arguments[i]).ConfigureAwait(false)) ?? "<NULL>").Append(parts[i + 1]);
        Dictionary<string, string> options = [];
        foreach ((string name, string value) in raise.Options)
            options[name] = await ComputeTextAsync(value, "RAISE statement option").ConfigureAwait(false);
        string condition = options.GetValueOrDefault("errcode")
            ?? raise.Level switch { "exception" => SqlState.RaiseException, "warning" => SqlState.Warning, _ => SqlState.Success };
        string message = raise.Message is null ? options.GetValueOrDefault("message", condition) : text.Replace('\0', '%').ToString();
        if (raise.Level != "exception")
        {
            session.Notices.Add(raise.Level.ToUpperInvariant(), ConditionNames.StateOf(condition), message);
            session.DeliverNotices();
            return;
        }

        throw new SqlException(ConditionNames.StateOf(condition), message)
        {
            Detail = options.GetValueOrDefault("detail"),
            Hint = options.GetValueOrDefault("hint"),
            SchemaName = options.GetValueOrDefault("schema"),
            TableName = options.GetValueOrDefault("table"),
            ColumnName = options.GetValueOrDefault("column"),
            DataTypeName = options.GetValueOrDefault("datatype"),
            ConstraintName = options.GetValueOrDefault("constraint"),
        };
    }

    private SqlException Handled =>
        _handled ?? throw new SqlException(SqlState.DiagnosticsWithoutHandler, "there is no error outside an exception handler");

    private string? Diagnose(string item) => item switch
    {
        "row_count" => _rowCount.ToString(CultureInfo.InvariantCulture),
        "returned_sqlstate" => Handled.SqlState,
        "message_text" => Handled.Message,
        "pg_exception_detail" => Handled.Detail,
        "pg_exception_hint" => Handled.Hint,
        "pg_exception_context" => Handled.Where,
        "pg_datatype_name" => Handled.DataTypeName,
        "schema_name" => Handled.SchemaName,
        "table_name" => Handled.TableName,
        "column_name" => Handled.ColumnName,
        "constraint_name" => Handled.ConstraintName,
        _ => throw SqlException.NotSupported($"The diagnostics item {item}"),
    };

    // ---- SQL

    private async ValueTask<bool> HoldsAsync(string condition) =>
        _variables.Convert(await ComputeAsync(condition).ConfigureAwait(false), SqlTypes.Boolean) is { IsNull: false, Boolean: true };

    private async ValueTask<long> ComputeBoundAsync(string expression) =>
        _variables.Convert(await ComputeAsync(expression).ConfigureAwait(false), SqlTypes.Int4) is { IsNull: false } value
        ? value.Integer
        : throw new SqlException(SqlState.NullNotAllowed, "bound of FOR loop cannot be null");

    private async ValueTask<string> ComputeTextAsync(string expression, string what) =>
        _variables.Format(await ComputeAsync(expression).ConfigureAwait(false))
            ?? throw new SqlException(SqlState.NullNotAllowed, $"{what} cannot be null");

    private async ValueTask<StatementParameter> ComputeAsync(string expression) =>
        _variables.TryCompute(expression)
            ?? await QueryAsync(new SqlStep($"select {expression}"), memory: null).ConfigureAwait(false) switch
            {
                { Count: > 1 } => throw new SqlException(SqlState.CardinalityViolation, "query returned more than one row"),
                { Shape.Fields: [var only], Rows: var rows } => new StatementParameter(only.Type, rows is [var row] ? row[0] : SqlValue.Null),
                _ => throw new SqlException(SqlState.SyntaxError, "query must return one column"),
            };

    private async ValueTask RunAsync(SqlStep step)
    {
        Outcome outcome = await QueryAsync(step, memory: null).ConfigureAwait(false);
        _rowCount = Math.Max(outcome.Count, 0);
        if (outcome.Count >= 0 && !step.IsDynamic)
            SetFound(outcome.Count > 0);
        if (step.Into.Count == 0)
        {
            if (outcome.Shape is not null && step is { IsDynamic: false, IsPerform: false })
                throw new SqlException(SqlState.SyntaxError, "query has no destination for result data");
            return;
        }

        bool isChange = !step.IsDynamic && _variables.Prepare(step.Text).Statements is not [{ Statement: Query }];
        if (outcome.Count > 1 && (step.IsStrict || isChange))
            throw ConditionNames.Error("too_many_rows", "query returned more than one row");
        if (outcome.Count == 0 && step.IsStrict)
            throw ConditionNames.Error("no_data_found", "query returned no rows");
        _rowCount = outcome.Rows.Count;
        _variables.Assign(step.Into, outcome.Shape
            ?? throw new SqlException(SqlState.SyntaxError, "INTO used with a command that cannot return data"),
            outcome.Rows.FirstOrDefault([]));
    }

    /// <summary>Runs a SQL step. Without <paramref name="memory"/>, only the first result row is kept.</summary>
    private async ValueTask<Outcome> QueryAsync(SqlStep step, StatementMemory.Share? memory)
    {
        StackGuard.Check();
        List<StatementParameter> parameters = step.IsDynamic ? [] : [.. _variables.GetValues()];
        foreach (string argument in step.Using)
            parameters.Add(await ComputeAsync(argument).ConfigureAwait(false));
        PreparedText text = step.IsDynamic
            ? Parse(await ComputeTextAsync(step.Text, "query string of EXECUTE").ConfigureAwait(false))
            : _variables.Prepare(step.Text);
        Outcome outcome = new(Shape: null, [], Count: -1);
        foreach (ParsedStatement parsed in text.Statements)
        {
            if (parsed.Statement is BeginTransaction or Commit or Rollback or Savepoint or ReleaseSavepoint or RollbackToSavepoint or Copy)
                throw SqlException.NotSupported("COPY or the end of a transaction in a block");
            if (parsed.Statement is Do inner)
                await new BlockRunner(session, cancellationToken) { Depth = Depth + 1 }.RunAsync(inner).ConfigureAwait(false);
            else
                outcome = await ReadAsync(text.Statements.Count == 1 ? text : new PreparedText([parsed], null), [.. parameters], memory)
                    .ConfigureAwait(false);
            if (parsed.Statement is not (Query or Insert or Update or Delete or Merge))
                await _variables.ReloadAsync().ConfigureAwait(false);
        }

        return outcome;
    }

    private async ValueTask<Outcome> ReadAsync(PreparedText text, StatementParameter[] parameters,
        StatementMemory.Share? memory)
    {
        using ScriptRun script = new(session, text, parameters, cancellationToken) { IsFirstOfBatch = false, IsLastOfBatch = false };
        StatementResult result = (await script.NextAsync().ConfigureAwait(false))!;
        List<SqlValue[]> kept = [];
        long count = 0;
        await foreach (List<SqlValue[]> rows in result.Rows.ConfigureAwait(false))
        {
            memory?.AddAll(rows);
            kept.AddRange(memory is null ? rows.Take(1 - kept.Count) : rows);
            count += rows.Count;
        }

        TypeField[] fields = [.. result.Columns.Select(static column => new TypeField(column.Name, column.Type))];
        return result.HasRows ? new Outcome(SqlTypes.RecordOf(fields), kept, count) : new Outcome(Shape: null, [], result.ChangedCount);
    }
}
