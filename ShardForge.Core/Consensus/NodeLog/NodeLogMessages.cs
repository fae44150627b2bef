using Microsoft.Extensions.Logging;

namespace ShardForge.Consensus.NodeLog;

/// <summary>The node log's log messages, with event ids 3100 to 3199.</summary>
internal static partial class NodeLogMessages
{
    [LoggerMessage(
        3100, LogLevel.Debug,
        "Node log in {Directory}: recovered {Replicas} replicas from {Segments} segments; the log continues at offset {Offset} of segment "
        + "{Segment}")]
    public static partial void Recovered(ILogger logger, string directory, int replicas, int segments, long offset, long segment);

    [LoggerMessage(
        3101, LogLevel.Warning,
        "Node log in {Directory}: a torn tail of up to {Bytes} bytes at offset {Offset} of segment {Segment} was cut off; it held no "
        + "acknowledged write")]
    public static partial void CutOff(ILogger logger, string directory, long bytes, long offset, long segment);

    [LoggerMessage(
        3102, LogLevel.Error,
        "Node log in {Directory}: stopped by an error; writes that were not durable may or may not have been stored")]
    public static partial void Stopped(ILogger logger, string directory, Exception error);

    [LoggerMessage(3103, LogLevel.Warning, "Node log in {Directory}: the disk is full; commands are refused when the reserve is reached")]
    public static partial void DiskIsFull(ILogger logger, string directory);

    [LoggerMessage(
        3120, LogLevel.Warning,
        "Node log in {Directory}: a new segment cannot be created at the moment; commands are refused when the reserve is reached")]
    public static partial void NoSegment(ILogger logger, string directory, Exception error);

    [LoggerMessage(3104, LogLevel.Information, "Node log in {Directory}: the disk has room again")]
    public static partial void HasRoomAgain(ILogger logger, string directory);

    [LoggerMessage(
        3105, LogLevel.Information,
        "Node log in {Directory}: rewriting {Bytes} bytes of slow replicas' entries to free segment {Segment}")]
    public static partial void Rewriting(ILogger logger, string directory, long bytes, long segment);

    [LoggerMessage(3106, LogLevel.Error, "Node log in {Directory}: an event handler threw an exception")]
    public static partial void ListenerFailed(ILogger logger, string directory, Exception error);

    [LoggerMessage(
        3107, LogLevel.Warning, "Disk of {Directory}: the disk is full, so puts are refused; deletes may still work. Free disk space")]
    public static partial void RefusesPuts(ILogger logger, string directory);

    [LoggerMessage(3108, LogLevel.Information, "Disk of {Directory}: there is room again, puts are admitted")]
    public static partial void AdmitsAgain(ILogger logger, string directory);

    [LoggerMessage(3109, LogLevel.Warning, "Disk of {Directory}: cannot maintain the reserve file, so a full disk may refuse deletes too")]
    public static partial void NoReserve(ILogger logger, string directory, Exception error);
}
