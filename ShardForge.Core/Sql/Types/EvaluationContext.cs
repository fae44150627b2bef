using ShardForge.Sql.Types.TextSearch;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types;

/// <summary>The field order of the DateStyle setting, which determines how a date such as 01/02/2026 is read.</summary>
internal enum DateOrder
{
    MonthDayYear,
    DayMonthYear,
    YearMonthDay,
}

internal enum IntervalStyle
{
    Postgres,
    PostgresVerbose,
    SqlStandard,
    Iso8601,
}

/// <summary>
/// Everything besides their arguments that functions and text conversions depend on: settings, the current user and the current time.
/// </summary>
internal sealed record EvaluationContext
{
    private static readonly IReadOnlyList<string> s_defaultPath = ["public"];

    public EvaluationContext()
    {
    }

    /// <summary>Creates a statement's context with its token, which spares the copy of <see cref="WithCancellation"/>.</summary>
    public EvaluationContext(CancellationToken cancellationToken) => Cancellation = cancellationToken;

    /// <summary>The default settings in UTC, without a session, for values that depend on no setting.</summary>
    public static EvaluationContext Default { get; } = new();

    public SqlTimeZone TimeZone { get => Changed?.TimeZone ?? field; init; } = SqlTimeZone.Utc;

    public DateOrder DateOrder { get => Changed?.DateOrder ?? field; init; }

    public DateStyle DateStyle { get => Changed?.DateStyle ?? field; init; }

    public IntervalStyle IntervalStyle { get => Changed?.IntervalStyle ?? field; init; }

    /// <summary>The value of <c>extra_float_digits</c>. Above 0, floats are printed in their shortest exact form.</summary>
    public int ExtraFloatDigits { get => Changed?.ExtraFloatDigits ?? field; init; } = 1;

    /// <summary>Whether <c>bytea_output</c> is <c>escape</c>.</summary>
    public bool EscapesBytes { get => Changed?.EscapesBytes ?? field; init; }

    /// <summary>
    /// Whether the powers of a numeric have the scales of versions before 0.7, and BETWEEN and IN compare rows as composite values, as
    /// those did. An index of such a version is maintained that way until its rebuild, because older nodes may still read it.
    /// </summary>
    public bool KeepsFormerResults { get; init; }

    /// <summary>The fast paths that the session has switched off, and which the planner therefore does not choose.</summary>
    public FastPaths DisabledFastPaths { get; init; }

    /// <summary>The value of <c>now()</c>, in microseconds since 2000-01-01 UTC like all times in this context.</summary>
    public long TransactionStart { get; init; }

    /// <summary>Called when the text of a value, such as <c>'[now,)'</c>, depends on the clock. A plan must not keep that value.</summary>
    public Action? OnLiteralReadsClock { get; init; }

    public long ReadClockForLiteral()
    {
        OnLiteralReadsClock?.Invoke();
        return TransactionStart;
    }

    public long StatementStart { get; init; }

    public TimeProvider Clock { get; init; } = TimeProvider.System;

    /// <summary>The source for <c>random()</c>. A seeded source makes a run repeatable.</summary>
    public Random Random { get; init; } = Random.Shared;

    /// <summary>The value of <c>current_user</c>. It is set only for index expressions, which are computed without a session.</summary>
    public string UserName { get => Host?.UserName ?? field; init; } = "shardforge";

    /// <summary>The value of <c>session_user</c>: the authenticated user, regardless of SET ROLE.</summary>
    public string SessionUserName => Host?.SessionUserName ?? UserName;

    public string DatabaseName { get; init; } = "shardforge";

    /// <summary>The catalog and the session, or null outside a statement. The later stages read it as <c>Server</c>.</summary>
    public IEvaluationServer? Host { get; init; }

    /// <summary>The text search objects. They are set only for stored expressions, which are computed without a session.</summary>
    public TextSearchCatalog TextSearch { get => field ?? Host?.TextSearch ?? TextSearchCatalog.BuiltIn; init; }

    /// <summary>The value of <c>default_text_search_config</c>.</summary>
    public string TextSearchConfiguration { get => Changed?.TextSearchConfiguration ?? field; init; } =
        TextSearchCatalog.DefaultConfiguration;

    /// <summary>The schemas that are searched for unqualified names.</summary>
    public IReadOnlyList<string> SearchPath { get; init; } = s_defaultPath;

    /// <summary>The same, or the path that the running statement has set. Its own names were resolved before that.</summary>
    public IReadOnlyList<string> CurrentPath => (RoutinePath is null ? Host?.ChangedPath : null) ?? SearchPath;

    /// <summary>Whether a body from before version 0.8 runs, in which a user's <c>money</c> or <c>uuidv7</c> hides the built-in.</summary>
    public bool PrefersOwnNames { get; init; }

    /// <summary>The session's temporary schema, or null if it has none.</summary>
    public string? TemporarySchema { get; init; }

    /// <summary>
    /// Returns the cancellation token of the current statement. A function checks it only after some work, so a short call always returns.
    /// </summary>
    /// <remarks>
    /// This is not a property, because analyzers would then ask for it to be passed wherever a session is at hand, and a session's context
    /// outlives the statement.
    /// </remarks>
    public CancellationToken GetCancellation() => Cancellation;

    public EvaluationContext WithCancellation(CancellationToken cancellationToken) =>
        cancellationToken == Cancellation ? this : this with { Cancellation = cancellationToken };

    private CancellationToken Cancellation { get; init; }

    private IValueFormats? Changed => Host?.ChangedFormats;

    /// <summary>The call stack of running routines, or null outside any routine.</summary>
    public CallFrame? Frame { get; init; }

    /// <summary>Whether the server is acting on its own behalf, so that no privileges are checked and no notices are sent.</summary>
    public bool SkipsPrivilegeChecks { get; init; }

    /// <summary>
    /// Whether the statement is planned only to describe it, so that privilege checks on relations and routines are postponed.
    /// </summary>
    public bool OnlyDescribes { get; init; }

    /// <summary>Whether a referential action or one of its BEFORE triggers runs, free of FORCE ROW LEVEL SECURITY.</summary>
    public bool IsReferentialAction { get; init; }

    /// <summary>Whether code is running as its owner instead of the session's user, and so must not change the session's role.</summary>
    public bool RunsAsOwner { get; init; }

    /// <summary>The running routine's <c>search_path</c> as written, or null if the session's search path applies.</summary>
    public IReadOnlyList<string>? RoutinePath { get; init; }

    /// <summary>
    /// The value of <c>current_schema</c>: the first existing schema in the search path, other than the temporary schema.
    /// </summary>
    public string? CurrentSchema =>
        CurrentPath.FirstOrDefault(name =>
        name != TemporarySchema && (Host is null || Host.HasSchema(name) || name == "pg_catalog"));

    public string ResolveSchema(string name) => name == "pg_temp" ? TemporarySchema ?? name : name;
}
