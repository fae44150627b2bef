namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>The options of <c>pgoutput</c> that START_REPLICATION has given.</summary>
internal sealed record OutputOptions(string[] Publications, bool IsBinary, bool SendsMessages);
