namespace ShardForge.Sql.Wire;

/// <summary>SQLSTATEs of connections and of the protocol itself.</summary>
internal static class WireState
{
    public const string ProtocolViolation = "08P01";
    public const string InvalidAuthorization = "28000";
    public const string InvalidPassword = "28P01";
    public const string UnknownStatement = "26000";
    public const string UnknownCursor = "34000";
    public const string DuplicateCursor = "42P03";
    public const string TooManyConnections = "53300";
    public const string Stopping = "57P01";
    public const string IdleTimeout = "57P05";
    public const string IdleInTransactionTimeout = "25P03";
}
