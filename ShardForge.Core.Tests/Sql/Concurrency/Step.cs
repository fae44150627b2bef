namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>What the runner and the comparison have to know about a statement.</summary>
internal enum StepKind
{
    /// <summary>The statement takes its locks in an order that its text defines.</summary>
    Ordered,

    /// <summary>The statement may lock several rows, in the physical order in which it finds them.</summary>
    Unordered,

    /// <summary>A <c>SELECT</c> without a locking clause, from <see cref="Step.Table"/>.</summary>
    PlainSelect,

    SchemaChange,
    LockTable,
    Begin,
    Savepoint,
    RollbackToSavepoint,

    /// <summary><c>COMMIT</c> or <c>ROLLBACK</c>.</summary>
    End,
}

/// <summary>One statement of one session in a schedule.</summary>
internal sealed record Step(int Session, string Sql, StepKind Kind = StepKind.Ordered)
{
    public const string ReadCommitted = "read committed", RepeatableRead = "repeatable read", Serializable = "serializable";

    public string? Table { get; init; }

    /// <summary>The isolation level. The generator sets it for <c>BEGIN</c>, and <see cref="ScheduleRecorder"/> for the rest.</summary>
    public string Level { get; init; } = ReadCommitted;

    public override string ToString() => $"s{Session + 1}: {Sql};";
}

/// <summary>The state of a statement when all sessions have come to rest.</summary>
/// <param name="Step">The statement.</param>
/// <param name="Text">Its row count and sorted rows, or <c>ERROR</c> and the SQLSTATE, or one of the constants.</param>
/// <param name="Message">The message of an error. It is printed and not compared.</param>
internal sealed record Answer(Step Step, string Text, string? Message = null)
{
    public const string Waits = "waits", Hangs = "hangs", Deadlock = "ERROR 40P01", SerializationFailure = "ERROR 40001";
    public const string InternalError = "ERROR XX000";

    public bool IsWaiting => Text == Waits;

    public bool IsError => Text.StartsWith("ERROR", StringComparison.Ordinal);

    public bool IsSuccess => !IsError && Text is not (Waits or Hangs);

    public override string ToString() => $"s{Step.Session + 1} {Text}{(Message is null ? "" : $" ({Message})")}";
}

/// <summary>One step, and the answers of that step and of all statements that were waiting before it, ordered by session.</summary>
internal sealed record Round(Step Step, IReadOnlyList<Answer> Answers)
{
    /// <summary>Whether several statements ran at the same time, because they were woken together. Known for PostgreSQL only.</summary>
    public bool HasRace { get; init; }

    public bool Matches(Round other) => Step == other.Step
        && Answers.Select(static answer => (answer.Step, answer.Text)).SequenceEqual(
            other.Answers.Select(static answer => (answer.Step, answer.Text)));

    public override string ToString() => string.Join("; ", Answers);
}
