namespace ShardForge.Admin;

/// <summary>A list that was collected from the whole cluster, and what is missing from it.</summary>
/// <typeparam name="T">The type of the items.</typeparam>
public sealed record ClusterListing<T>
{
    /// <summary>The items.</summary>
    public IReadOnlyList<T> Items { get; init; } = [];

    /// <summary>One sentence for each part of the cluster that did not answer. The list is complete if there is none.</summary>
    public IReadOnlyList<string> Warnings { get; init; } = [];

    /// <summary>The number of occurrences, for a list that has only some of them, such as the slow statements. Otherwise null.</summary>
    public long? Total { get; init; }
}

/// <summary>The totals of one normalized SQL statement and one role over all nodes, as in <c>pg_stat_statements</c>.</summary>
public sealed record StatementOverview
{
    /// <summary>The hash of the normalized text (<c>queryid</c>).</summary>
    public required long QueryId { get; init; }

    /// <summary>The text, with <c>$1</c>, <c>$2</c> and so on in place of its constants. It is cut after 2,048 characters.</summary>
    public required string Query { get; init; }

    /// <summary>The role that ran the statement.</summary>
    public required string User { get; init; }

    /// <summary>The database in which the statement ran, or null if that is not known.</summary>
    public string? Database { get; init; }

    /// <summary>The number of executions that succeeded.</summary>
    public long Calls { get; init; }

    /// <summary>The duration of all executions together.</summary>
    public double TotalMilliseconds { get; init; }

    /// <summary>The mean duration of an execution.</summary>
    public double MeanMilliseconds { get; init; }

    /// <summary>The duration of the slowest execution.</summary>
    public double MaxMilliseconds { get; init; }

    /// <summary>The rows that were returned or changed.</summary>
    public long Rows { get; init; }

    /// <summary>The rows that were read from tables and indexes, including those that a filter rejected.</summary>
    public long RowsRead { get; init; }

    /// <summary>The requests that were sent to other nodes. Requests that ran in parallel count separately.</summary>
    public long RoundTrips { get; init; }

    /// <summary>How often an execution started again, after a conflict, a failover or a schema change.</summary>
    public long Retries { get; init; }
}

/// <summary>One execution of a SQL statement that was slow.</summary>
public sealed record SlowStatement
{
    /// <summary>When the statement ended.</summary>
    public required DateTimeOffset At { get; init; }

    /// <summary>The node that ran the statement.</summary>
    public required string Node { get; init; }

    /// <summary>The process id of the session.</summary>
    public int ProcessId { get; init; }

    /// <summary>The role that ran the statement.</summary>
    public required string User { get; init; }

    /// <summary>The database in which the statement ran, or null if that is not known.</summary>
    public string? Database { get; init; }

    /// <summary>The <see cref="StatementOverview.QueryId"/> of the statement.</summary>
    public long QueryId { get; init; }

    /// <summary>The text as it was sent, without passwords. It is cut after 2,048 characters.</summary>
    public required string Query { get; init; }

    /// <summary>The parameter values, such as <c>$1 = '42'</c>, or null unless <c>log_parameter_max_length</c> is set.</summary>
    public string? Parameters { get; init; }

    /// <summary>The duration, including waits for locks.</summary>
    public double Milliseconds { get; init; }

    /// <summary>The rows that were returned or changed.</summary>
    public long Rows { get; init; }

    /// <summary>The rows that were read from tables and indexes.</summary>
    public long RowsRead { get; init; }

    /// <summary>The SQLSTATE with which the statement failed, or null if it succeeded.</summary>
    public string? SqlState { get; init; }
}

/// <summary>A SQL session on any node, as in <c>pg_stat_activity</c>.</summary>
public sealed record SessionOverview
{
    /// <summary>The process id, as <c>pg_backend_pid()</c> returns it.</summary>
    public required int ProcessId { get; init; }

    /// <summary>The node on which the session runs.</summary>
    public required string Node { get; init; }

    /// <summary>The role that logged in.</summary>
    public required string User { get; init; }

    /// <summary>The session's database.</summary>
    public string Database { get; init; } = "";

    /// <summary>The session's <c>application_name</c>.</summary>
    public string Application { get; init; } = "";

    /// <summary>The client's IP address, or null for a Unix socket or a session in the node's process.</summary>
    public string? Address { get; init; }

    /// <summary>Whether the session belongs to code in the node's process. Such a session can be cancelled, but not terminated.</summary>
    public bool IsInProcess { get; init; }

    /// <summary><c>active</c>, <c>idle</c>, <c>idle in transaction</c> or <c>idle in transaction (aborted)</c>.</summary>
    public required string State { get; init; }

    /// <summary>The running statement, or the last one if the session is idle. Passwords are left out.</summary>
    public string Query { get; init; } = "";

    /// <summary>When <see cref="Query"/> began, or null if the session has not run a statement.</summary>
    public DateTimeOffset? QueryStart { get; init; }

    /// <summary>When the open transaction began, or null if there is none.</summary>
    public DateTimeOffset? TransactionStart { get; init; }

    /// <summary>What the session waits for: a kind of lock, such as <c>relation</c>, or <c>Admission</c>. Otherwise null.</summary>
    public string? WaitEvent { get; init; }

    /// <summary>The process ids of the sessions that this one waits for, as in <c>pg_blocking_pids</c>.</summary>
    public IReadOnlyList<int> BlockedBy { get; init; } = [];
}
