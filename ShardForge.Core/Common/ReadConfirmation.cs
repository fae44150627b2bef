namespace ShardForge.Common;

/// <summary>A switch for measuring what reads cost without any lease, when a majority confirms each batch of them.</summary>
internal static class ReadConfirmation
{
    public static bool IsOn { get; } = Environment.GetEnvironmentVariable("SHARDFORGE_CONFIRM_READS") == "1";
}
