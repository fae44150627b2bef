namespace ShardForge.Cli;

/// <summary>The command's exit codes. Scripts depend on the numbers.</summary>
internal static class ExitCode
{
    public const int Done = 0;

    /// <summary>The cluster is degraded, a key is absent, or corruption or a difference was found.</summary>
    public const int Difference = 1;

    /// <summary>The command failed; the message says why.</summary>
    public const int Failed = 2;

    /// <summary>Wrong usage, as in <c>sysexits.h</c>.</summary>
    public const int Usage = 64;
}

/// <summary>The command line is invalid.</summary>
internal sealed class UsageException(string message) : Exception(message);
