using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>The errors that several parts of PL/pgSQL raise, and what GET DIAGNOSTICS reads.</summary>
internal static class BlockErrors
{
    public static SqlException OfCompilation(SqlException error, Routine? routine, int line) =>
        error.Within($"compilation of PL/pgSQL function \"{routine?.Name ?? "inline_code_block"}\" near line {line}");

    public static SqlException Constant(BlockVariable variable) =>
        new(SqlState.ErrorInAssignment, $"variable \"{variable.Name}\" is declared CONSTANT");

    public static int FindField(string variable, SqlType type, string field) =>
        type.Fields is not null && RowShapes.IndexOf(type, field) is >= 0 and int index ? index : throw MissingField(variable, type, field);

    public static SqlException MissingField(string variable, SqlType type, string field) =>
        !type.IsRow ? new(SqlState.SyntaxError, $"\"{variable}.{field}\" is not a known variable")
        : type.Base.Fields is not null && field is "tableoid" or "ctid" or "xmin" or "xmax" or "cmin" or "cmax"
            ? SqlException.NotSupported($"The system column {field} of a record")
        : type.Base.Fields is not null ? new(SqlState.UndefinedColumn, $"record \"{variable}\" has no field \"{field}\"")
        : new(SqlState.NotInRequiredState, $"record \"{variable}\" is not assigned yet")
        {
            Detail = "The tuple structure of a not-yet-assigned record is indeterminate.",
        };

    /// <summary>Returns an exception as a handler sees it, or null if no handler may catch it.</summary>
    /// <remarks>
    /// After a failover or a lost lock the transaction cannot go on, and an autocommit statement is retried as a whole. Only a
    /// <see cref="Subtransaction.Trap"/> catches a cancellation.
    /// </remarks>
    public static SqlException? ToCatchable(Exception error) => error switch
    {
        OperationCanceledException or StatementOutdatedException or SqlException { SqlState: SqlState.AdminShutdown }
            or TransactionTimeoutException or (ShardForgeException { IsTransient: true } and not DeadlockException) => null,
        _ => ErrorTranslation.Translate(error),
    };

    /// <summary>Returns whether <c>plpgsql.extra_errors</c> or <c>plpgsql.extra_warnings</c> asks for a check.</summary>
    public static bool HasExtra(SqlSession? session, string check) => Lists(session, "errors", check) || Lists(session, "warnings", check);

    public static void ReportExtra(SqlSession? session, string check, string state, string message)
    {
        bool isError = Lists(session, "errors", check);
        if (!isError && !Lists(session, "warnings", check))
            return;
        (string? detail, string? hint) = check switch
        {
            "strict_multi_assignment" => ($"{check} check of extra_{(isError ? "errors" : "warnings")} is active.",
                "Make sure the query returns the exact list of columns."),
            "too_many_rows" => (null, "Make sure the query returns a single row, or use LIMIT 1."),
            _ => (null, null),
        };
        if (isError)
            throw new SqlException(state, message) { Detail = detail, Hint = hint };
        session!.Notices.Add(new ShardForgeNotice("WARNING", state, message) { Detail = detail, Hint = hint });
    }

    private static bool Lists(SqlSession? session, string kind, string check) =>
        session?.Settings.Values.GetValueOrDefault(kind == "errors" ? "plpgsql.extra_errors" : "plpgsql.extra_warnings") is { } checks
        && (checks.Equals("all", StringComparison.OrdinalIgnoreCase) || checks.Contains(check, StringComparison.OrdinalIgnoreCase));

    public static Func<BlockRunner, Datum>? FindDiagnostic(string item, bool isStacked) => (item, isStacked) switch
    {
        ("row_count", false) => static runner => new Datum(SqlTypes.Int8, SqlValue.From(runner.RowCount)),
        ("pg_routine_oid", false) => static runner => new Datum(SqlTypes.Oid, SqlValue.From((long)(runner.Program.Routine?.Oid ?? 0))),
        ("pg_context", _) => static runner => Datum.Of(StackFrom(runner.Context.Frame, where: null)),
        ("pg_exception_context", true) => static runner => Datum.Of(StackFrom(runner.Context.Frame.Outer, Handled(runner).Where)),
        ("returned_sqlstate", true) => Read(static error => error.SqlState),
        ("message_text", true) => Read(static error => error.Message),
        ("pg_exception_detail", true) => Read(static error => error.Detail),
        ("pg_exception_hint", true) => Read(static error => error.Hint),
        ("pg_datatype_name", true) => Read(static error => error.DataTypeName),
        ("schema_name", true) => Read(static error => error.SchemaName),
        ("table_name", true) => Read(static error => error.TableName),
        ("column_name", true) => Read(static error => error.ColumnName),
        ("constraint_name", true) => Read(static error => error.ConstraintName),
        _ => null,
    };

    private static Func<BlockRunner, Datum> Read(Func<SqlException, string?> field) => runner => Datum.Of(field(Handled(runner)) ?? "");

    private static SqlException Handled(BlockRunner runner) => runner.Handled
        ?? throw new SqlException(
            SqlState.DiagnosticsWithoutHandler, "GET STACKED DIAGNOSTICS cannot be used outside an exception handler");

    private static string StackFrom(CallFrame? frame, string? where)
    {
        StringBuilder text = new(where);
        for (; frame is not null; frame = frame.Outer)
        {
            if (frame.Routine is BlockRunner runner)
                text.Append(text.Length > 0 ? "\n" : "").Append(runner.Describe(withStatement: true));
        }

        return text.ToString();
    }
}

/// <summary>A RAISE. Its operands are the values between the <paramref name="Pieces"/> of the message, then those of the options.</summary>
internal sealed record RaiseStatement(string Level, string[]? Pieces, string? Condition, IReadOnlyList<string> Options)
{
    public void Run(BlockRunner runner)
    {
        ValueConverter converter = runner.Variables.Converter;
        Datum[] operands = runner.TakeOperands();
        Dictionary<string, string> fields = new(StringComparer.Ordinal);
        if (Pieces is not null)
        {
            StringBuilder text = new(Pieces[0]);
            for (int i = 1; i < Pieces.Length; i++)
                Texts.CheckGrowth(text.Append(converter.Format(operands[i - 1]) ?? "<NULL>").Append(Pieces[i]));
            fields["message"] = text.ToString();
        }

        if (Condition is not null)
            fields["errcode"] = Condition;
        foreach ((string option, Datum value) in Options.Zip(operands[^Options.Count..]))
        {
            if (!fields.TryAdd(option, converter.Format(value)
                ?? throw new SqlException(SqlState.NullNotAllowed, "RAISE statement option cannot be null")))
                throw new SqlException(SqlState.SyntaxError, $"RAISE option already specified: {option.ToUpperInvariant()}");
        }

        string? condition = fields.GetValueOrDefault("errcode");
        string state = condition is not (null or SqlState.Success) ? ConditionNames.StatesOf(condition).First()
            : Level switch { "EXCEPTION" => SqlState.RaiseException, "WARNING" => SqlState.Warning, _ => SqlState.Success };
        SqlException error = new(state, fields.GetValueOrDefault("message") ?? condition ?? state)
        {
            Detail = fields.GetValueOrDefault("detail"),
            Hint = fields.GetValueOrDefault("hint"),
            SchemaName = fields.GetValueOrDefault("schema"),
            TableName = fields.GetValueOrDefault("table"),
            ColumnName = fields.GetValueOrDefault("column"),
            DataTypeName = fields.GetValueOrDefault("datatype"),
            ConstraintName = fields.GetValueOrDefault("constraint"),
        };
        if (Level == "EXCEPTION")
            runner.Raise(error);
        else
            runner.Context.Notify(Level, error);
    }
}
