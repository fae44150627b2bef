namespace ShardForge.Follow;

/// <summary>The result of the check that precedes every run.</summary>
/// <param name="Problems">What must be mended first, each with its remedy. It is empty if the check has passed.</param>
/// <param name="Notes">What does not stop the follower, but is worth knowing.</param>
public sealed record FollowCheck(IReadOnlyList<string> Problems, IReadOnlyList<string> Notes);

/// <summary>The progress of a copy.</summary>
/// <param name="Tables">The tables that are complete.</param>
/// <param name="TablesExpected">The tables to copy.</param>
/// <param name="Rows">The rows that were sent.</param>
/// <param name="RowsExpected">The source's estimate of all rows, which is zero if its tables were never analyzed.</param>
public readonly record struct CopyProgress(int Tables, int TablesExpected, long Rows, long RowsExpected);

/// <summary>The rows of one table on both sides.</summary>
/// <param name="Table">The table's name with its schema.</param>
/// <param name="SourceRows">The number of rows in the source.</param>
/// <param name="TargetRows">The number of rows in the target.</param>
/// <param name="IsEqual">Whether both sides have the same rows.</param>
/// <param name="Examples">A few rows that differ, each with its key and its side.</param>
public sealed record TableComparison(string Table, long SourceRows, long TargetRows, bool IsEqual, IReadOnlyList<string> Examples);

/// <summary>How far a target is.</summary>
public enum FollowPhase
{
    /// <summary>The database follows no other.</summary>
    None,

    /// <summary>Tables are being copied, or still lack changes that others have, so the rows are not those of one moment.</summary>
    Copying,

    /// <summary>The target has the source's rows as they were at one moment.</summary>
    Following,

    /// <summary>The target no longer follows, and belongs to the application.</summary>
    Finished,
}

/// <summary>What a target has stored about its follower.</summary>
/// <param name="Phase">How far it is.</param>
/// <param name="Slot">The name of the slot and the publication at the source.</param>
/// <param name="IsRunning">Whether a follower is connected to the target.</param>
/// <param name="TablesCopied">The tables whose copy is complete.</param>
/// <param name="Tables">All tables that are followed.</param>
/// <param name="AppliedUntil">The source's time of the last applied commit. It advances every few seconds even without writes.</param>
public sealed record FollowStatus(
    FollowPhase Phase, string? Slot, bool IsRunning, int TablesCopied, int Tables, DateTimeOffset? AppliedUntil);

/// <summary>A follower cannot go on until something is mended. What it has applied stays, and the same call resumes.</summary>
public class FollowException : Exception
{
    internal FollowException(string message, Exception? inner = null)
        : base(message, inner)
    {
    }
}

/// <summary>The check has failed, at the start or after DDL at the source.</summary>
public sealed class FollowCheckException : FollowException
{
    internal FollowCheckException(string consequence, IReadOnlyList<string> problems)
        : base(consequence + string.Concat(problems.Select(static problem => $"\n- {problem}"))) => Problems = problems;

    /// <summary>What must be mended, each with its remedy.</summary>
    public IReadOnlyList<string> Problems { get; }
}

/// <summary>The attempt must begin again with the stored state. A cause without a message is routine, and is not logged.</summary>
internal sealed class RestartException(string message = "") : FollowException(message);
