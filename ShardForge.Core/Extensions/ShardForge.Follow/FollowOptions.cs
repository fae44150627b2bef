namespace ShardForge.Follow;

/// <summary>The two databases of a <see cref="Follower"/>, and how it works.</summary>
/// <remarks>This is not a record, so that printing it shows no password.</remarks>
public sealed class FollowOptions
{
    /// <summary>
    /// The database that is read, as a connection string of Npgsql or libpq, or as a <c>postgresql://</c> address. It may list several
    /// hosts. Only <see cref="Follower.GetStatusAsync"/> and the operations that are forced work without it.
    /// </summary>
    public string? Source { get; init; }

    /// <summary>The database that is written, in the same forms. Its role must be allowed to set <c>session_replication_role</c>.</summary>
    public required string Target { get; init; }

    /// <summary>How many tables are copied or compared in parallel, from 1 to 64. The default is 4.</summary>
    public int Jobs { get; init; } = 4;

    /// <summary>The program <c>pg_dump</c>, which must not be older than the source. By default it is searched on the path.</summary>
    public string PgDump { get; init; } = "pg_dump";

    /// <summary>Whether the schema is taken without owners and privileges, so that the target needs none of the source's roles.</summary>
    public bool NoOwner { get; init; }

    /// <summary>Whether the first copy of a table may delete rows that only the target has. By default the check fails.</summary>
    public bool Overwrite { get; init; }

    /// <summary>
    /// Whether to go on despite the differences that the check names, such as a missing function, another collation or other stems.
    /// </summary>
    public bool AcceptDifferences { get; init; }

    /// <summary>The tables whose rows are copied anew, as <c>name</c> or <c>schema.name</c>. <c>*</c> stands for all tables.</summary>
    public IReadOnlyList<string> Recopy { get; init; } = [];

    /// <summary>Receives a sentence for each step and each retry. It can be called from several threads.</summary>
    public Action<string>? Log { get; init; }

    /// <summary>Receives the progress of a copy. It can be called from several threads.</summary>
    public IProgress<CopyProgress>? Progress { get; init; }
}

/// <summary>How <see cref="Follower.FinishAsync"/> switches over to the target.</summary>
public sealed class FinishOptions
{
    /// <summary>
    /// Stops the application's writes to the source. It is called once, when everything else is prepared, which keeps the pause short.
    /// If it is null, stop the writers before you finish.
    /// </summary>
    public Func<CancellationToken, Task>? StopWriters { get; init; }

    /// <summary>Whether to prepare the stream back. A follower with source and target swapped then goes on without a copy.</summary>
    public bool Reverse { get; init; }

    /// <summary>Whether to finish without the source, as when its region is lost. The changes that have not arrived are given up.</summary>
    public bool Force { get; init; }
}
