using ShardForge.Sql.Language;

namespace ShardForge.Sql.Execution;

/// <summary>
/// The SQLSTATEs for errors in data, DDL and transactions. Those for errors in a statement's text are in <see cref="Language.SqlState"/>.
/// </summary>
internal static class RuntimeState
{
    public const string SequenceLimit = "2200H";
    public const string InvalidFrameOffset = "22013";
    public const string InvalidTileCount = "22014";
    public const string InvalidNthValue = "22016";
    public const string NotNullViolation = "23502";
    public const string ForeignKeyViolation = "23503";
    public const string UniqueViolation = "23505";
    public const string CheckViolation = "23514";
    public const string ActiveTransaction = "25001";
    public const string ReadOnlyTransaction = "25006";
    public const string NoActiveTransaction = "25P01";
    public const string FailedTransaction = "25P02";
    public const string TransactionTimeout = "25P04";
    public const string UndefinedPrepared = "26000";
    public const string StillNeeded = "2BP01";
    public const string InvalidGrant = "0LP01";
    public const string UndefinedDatabase = "3D000";
    public const string UndefinedCursor = "34000";
    public const string InvalidSavepoint = "3B001";
    public const string UndefinedSchema = "3F000";
    public const string SerializationFailure = "40001";
    public const string OutcomeUnknown = "40003";
    public const string Deadlock = "40P01";
    public const string GeneratedAlways = "428C9";
    public const string InvalidForeignKey = "42830";
    public const string WrongObjectType = "42809";
    public const string InsufficientPrivilege = "42501";
    public const string ReservedName = "42939";
    public const string WindowingError = "42P20";
    public const string InvalidColumnReference = "42P10";
    public const string DuplicateCursor = "42P03";
    public const string DuplicatePrepared = "42P05";
    public const string DuplicateSchema = "42P06";
    public const string DuplicateTable = "42P07";
    public const string InvalidObjectDefinition = "42P17";
    public const string InvalidTableDefinition = "42P16";
    public const string InvalidRecursion = "42P19";
    public const string Overloaded = "53000";
    public const string DiskFull = "53100";
    public const string OutOfMemory = "53200";
    public const string NotInRequiredState = "55000";
    public const string ObjectInUse = "55006";
    public const string LockNotAvailable = "55P03";
    public const string Cancelled = "57014";
    public const string CannotConnectNow = "57P03";
    public const string InternalError = "XX000";
    public const string DataCorrupted = "XX001";
}
