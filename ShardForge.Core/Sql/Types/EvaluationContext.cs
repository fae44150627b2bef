using ShardForge.Sql.Procedures;
using ShardForge.Sql.Security;
using ShardForge.Sql.SystemCatalog;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types;

/// <summary>Which of the two first numbers of 01/02/2026 is the month.</summary>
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

/// <summary>What a value's text and a function's result depend on besides their arguments: settings, and who asks when.</summary>
internal sealed record EvaluationContext
{
    /// <summary>UTC, everything as a new session has it; for what depends on nothing.</summary>
    public static EvaluationContext Default { get; } = new();

    public SqlTimeZone TimeZone { get; init; } = SqlTimeZone.Utc;

    public DateOrder DateOrder { get; init; }

    public DateStyle DateStyle { get; init; }

    public IntervalStyle IntervalStyle { get; init; }

    /// <summary>Microseconds since 2000-01-01 UTC, as all times here: <c>now()</c>.</summary>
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

    /// <summary>For <c>random()</c>; a seeded source makes a run repeatable.</summary>
    public Random Random { get; init; } = Random.Shared;

    /// <summary>The value of <c>current_user</c>. It is set only for index expressions, which are computed without a session.</summary>
    public string UserName { get => Server?.NameOf(Server.User) ?? field; init; } = "shardforge";

    /// <summary>Who has logged in, whatever SET ROLE says.</summary>
    public string SessionUserName => Server?.NameOf(Server.SessionUser) ?? UserName;

    public string DatabaseName { get; init; } = "shardforge";

    /// <summary>The server that the value is computed on: its objects, and the session. Null: nobody may ask.</summary>
    public ServerView? Server { get; init; }

    /// <summary>Schemas in which names without one are looked for.</summary>
    public IReadOnlyList<string> SearchPath { get; init; } = ["public"];

    /// <summary>Where the session keeps temporary objects; null: it has no such schema.</summary>
    public string? TemporarySchema { get; init; }

    /// <summary>The token of the statement that is planned or run. A function looks at it only after some work, so a short call always
    /// returns.</summary>
    /// <remarks>Not a property: that would be offered to everything that has a session, whose context outlives the statement.</remarks>
    public CancellationToken GetCancellation() => Cancellation;

    public EvaluationContext EndedBy(CancellationToken cancellationToken) =>
        cancellationToken == Cancellation ? this : this with { Cancellation = cancellationToken };

    private CancellationToken Cancellation { get; init; }

    /// <summary>The routines that are running; null: none.</summary>
    public CallFrame? Frame { get; init; }

    /// <summary>The server works on its own behalf: no right is checked, and no notice is sent.</summary>
    public bool ChecksNothing { get; init; }

    /// <summary>The statement is planned for its description and will not run, so privileges on relations and routines wait.</summary>
    public bool OnlyDescribes { get; init; }

    /// <summary>Code runs as its owner and not as the session's user, so it must not change the session's role.</summary>
    public bool RunsAsOwner { get; private init; }

    /// <summary>The <c>search_path</c> of the routine that is running, as it was written; null where the session's applies.</summary>
    public IReadOnlyList<string>? RoutinePath { get; private init; }

    /// <summary>The first schema of the search path that exists, apart from the temporary one.</summary>
    public string? CurrentSchema =>
        SearchPath.FirstOrDefault(name =>
        name != TemporarySchema && (Server is null || Server.Catalog.HasSchema(name) || name == "pg_catalog"));

    public string ResolveSchema(string name) => name == "pg_temp" ? TemporarySchema ?? name : name;

    /// <summary>The same with the privileges of another role. Names go on meaning what they mean to the user.</summary>
    public EvaluationContext As(Role role) => this with
    {
        Server = Server is null ? null : new ServerView(Server.Catalog, Server.Session) { User = role },
    };

    /// <summary>For code that runs as its owner: a SECURITY DEFINER routine, a foreign key action or a refresh.</summary>
    /// <remarks>The search path is resolved again, or the schema that is <c>$user</c> to the caller could supply the code.</remarks>
    public EvaluationContext AsOwner(Role owner) => As(owner).WithPath(RoutinePath) with { RunsAsOwner = true };

    /// <summary>The same with the <c>search_path</c> of a routine, or with that of the session for null.</summary>
    public EvaluationContext WithPath(IReadOnlyList<string>? names) => this with
    {
        RoutinePath = names,
        SearchPath = Server is null ? names ?? SearchPath
            : SearchPaths.Resolve(names ?? Server.Session.Settings.View.SearchPath, Server.User, TemporarySchema, Server.Catalog),
    };
}
