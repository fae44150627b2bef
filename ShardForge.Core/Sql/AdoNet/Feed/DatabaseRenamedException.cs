namespace ShardForge.Sql.AdoNet.Feed;

/// <summary>Signals that a feed's database no longer has the name that the application uses, so the feed has to look it up again.</summary>
internal sealed class DatabaseRenamedException() : Exception("The database has lost its name.");
