using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Transactions;

/// <summary>How the current statement of a transaction gets its timestamp, reads and locks.</summary>
internal readonly record struct StatementMode(TimestampState Timestamp, RowLocking Locking = RowLocking.Required)
{
    /// <summary>Whether the statement took no timestamp, and must read only the newest versions of its keys (R82).</summary>
    public bool HasNoSnapshot { get; init; }

    /// <summary>The fast paths of the statement's plan, or none until it is planned.</summary>
    public FastPaths Paths { get; init; }

    public bool IsFresh => Timestamp == TimestampState.Fresh;

    public bool ReadsPast => Timestamp == TimestampState.Past;

    public bool MaySkipLocks => Locking != RowLocking.Required;

    public bool SkipsLocks => Locking == RowLocking.Skipped;

    /// <summary>Returns the mode of a statement that has just begun, and so has used up a fresh timestamp.</summary>
    public StatementMode Begin() => new(IsFresh ? TimestampState.Used : Timestamp, Locking);
}

/// <summary>What a transaction's latest timestamp is worth to its next statement.</summary>
internal enum TimestampState
{
    /// <summary>The statement needs a new one for a snapshot.</summary>
    Used,

    /// <summary>It was taken for the statement, which can use it as its snapshot.</summary>
    Fresh,

    /// <summary>It is the last one that the node knew when the transaction began, and may be below earlier commits (R82).</summary>
    LastKnown,

    /// <summary>All statements read rows and catalog at it (AS OF SYSTEM TIME).</summary>
    Past,
}

internal enum RowLocking
{
    Required,

    /// <summary>This is the first attempt of an autocommit statement, which skips row locks if its plan allows (R52).</summary>
    Optional,

    Skipped,
}
