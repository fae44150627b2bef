namespace ShardForge.Sql.Types;

/// <summary>
/// Signals that the catalog changed after the statement was planned. The statement is planned and run again, and keeps its table locks
/// (R44).
/// </summary>
internal sealed class StatementOutdatedException() : Exception("The schema has changed since the statement was planned.");
