namespace ShardForge.Sql.Syntax;

/// <summary>Every SQLSTATE that ShardForge reports, in the order of the codes. They are PostgreSQL's (its manual, appendix A).</summary>
internal static class SqlState
{
    public const string Success = "00000";
    public const string Warning = "01000";
    public const string PrivilegeNotRevoked = "01006";
    public const string PrivilegeNotGranted = "01007";
    public const string ProtocolViolation = "08P01";
    public const string FeatureNotSupported = "0A000";
    public const string InvalidGrant = "0LP01";
    public const string DiagnosticsWithoutHandler = "0Z002";

    public const string CaseNotFound = "20000";
    public const string CardinalityViolation = "21000";

    public const string InvalidXPath = "10608";
    public const string DataException = "22000";
    public const string StringTooLong = "22001";
    public const string NumberOutOfRange = "22003";
    public const string NullNotAllowed = "22004";
    public const string ErrorInAssignment = "22005";
    public const string InvalidDateTimeFormat = "22007";
    public const string DateTimeOverflow = "22008";
    public const string InvalidTimeZoneOffset = "22009";
    public const string InvalidUseOfEscape = "2200C";
    public const string EmptyString = "2200F";
    public const string SequenceLimit = "2200H";
    public const string SubstringError = "22011";
    public const string DivisionByZero = "22012";
    public const string InvalidFrameOffset = "22013";
    public const string InvalidTileCount = "22014";
    public const string IntervalOverflow = "22015";
    public const string InvalidNthValue = "22016";
    public const string InvalidRegularExpression = "2201B";
    public const string InvalidArgumentForLogarithm = "2201E";
    public const string InvalidArgumentForPower = "2201F";
    public const string InvalidArgumentForWidthBucket = "2201G";
    public const string InvalidLimit = "2201W";
    public const string InvalidOffset = "2201X";
    public const string CharacterNotInRepertoire = "22021";
    public const string NotAnXmlDocument = "2200L";
    public const string InvalidXmlDocument = "2200M";
    public const string InvalidXmlContent = "2200N";
    public const string InvalidXmlComment = "2200S";
    public const string InvalidSampleRepeat = "2202G";
    public const string InvalidSampleArgument = "2202H";
    public const string InvalidParameterValue = "22023";
    public const string InvalidEscapeSequence = "22025";
    public const string StringLengthMismatch = "22026";
    public const string ArraySubscriptError = "2202E";
    public const string DuplicateJsonKey = "22030";
    public const string InvalidJsonTime = "22031";
    public const string InvalidJsonSubscript = "22033";
    public const string NonNumericJsonItem = "22036";
    public const string NoSingleJsonItem = "22038";
    public const string NoJsonArray = "22039";
    public const string NoJsonMember = "2203A";
    public const string NoJsonNumber = "2203B";
    public const string NoJsonObject = "2203C";
    public const string InvalidText = "22P02";
    public const string InvalidBinary = "22P03";
    public const string BadCopyFormat = "22P04";
    public const string UntranslatableCharacter = "22P05";

    public const string NotNullViolation = "23502";
    public const string ForeignKeyViolation = "23503";
    public const string UniqueViolation = "23505";
    public const string CheckViolation = "23514";
    public const string ExclusionViolation = "23P01";
    public const string InvalidCursorState = "24000";
    public const string ActiveTransaction = "25001";
    public const string ReadOnlyTransaction = "25006";
    public const string NoActiveTransaction = "25P01";
    public const string FailedTransaction = "25P02";
    public const string IdleInTransactionTimeout = "25P03";
    public const string TransactionTimeout = "25P04";
    public const string UndefinedPrepared = "26000";
    public const string TriggeredDataChangeViolation = "27000";
    public const string InvalidAuthorization = "28000";
    public const string InvalidPassword = "28P01";
    public const string DependentObjectsStillExist = "2BP01";

    public const string InvalidTransactionTermination = "2D000";
    public const string FunctionExecutedNoReturn = "2F005";
    public const string UndefinedCursor = "34000";
    public const string ExternalRoutineError = "39000";
    public const string TriggerProtocolViolated = "39P01";
    public const string InvalidSavepoint = "3B001";
    public const string UndefinedDatabase = "3D000";
    public const string UndefinedSchema = "3F000";

    public const string SerializationFailure = "40001";
    public const string OutcomeUnknown = "40003";
    public const string Deadlock = "40P01";

    public const string InsufficientPrivilege = "42501";
    public const string SyntaxError = "42601";
    public const string InvalidName = "42602";
    public const string NameTooLong = "42622";
    public const string DuplicateColumn = "42701";
    public const string AmbiguousColumn = "42702";
    public const string UndefinedColumn = "42703";
    public const string UndefinedObject = "42704";
    public const string DuplicateObject = "42710";
    public const string DuplicateAlias = "42712";
    public const string DuplicateFunction = "42723";
    public const string AmbiguousFunction = "42725";
    public const string GroupingError = "42803";
    public const string DatatypeMismatch = "42804";
    public const string WrongObjectType = "42809";
    public const string InvalidForeignKey = "42830";
    public const string CannotCoerce = "42846";
    public const string UndefinedFunction = "42883";
    public const string GeneratedAlways = "428C9";
    public const string ReservedName = "42939";
    public const string UndefinedTable = "42P01";
    public const string UndefinedParameter = "42P02";
    public const string DuplicateCursor = "42P03";
    public const string DuplicateDatabase = "42P04";
    public const string DuplicatePrepared = "42P05";
    public const string DuplicateSchema = "42P06";
    public const string DuplicateTable = "42P07";
    public const string AmbiguousParameter = "42P08";
    public const string InvalidColumnDefinition = "42611";
    public const string InvalidColumnReference = "42P10";
    public const string InvalidCursorDefinition = "42P11";
    public const string InvalidFunctionDefinition = "42P13";
    public const string InvalidTableDefinition = "42P16";
    public const string InvalidObjectDefinition = "42P17";
    public const string IndeterminateDatatype = "42P18";
    public const string InvalidRecursion = "42P19";
    public const string WindowingError = "42P20";
    public const string CollationMismatch = "42P21";
    public const string IndeterminateCollation = "42P22";

    public const string WithCheckOptionViolation = "44000";

    public const string Overloaded = "53000";
    public const string DiskFull = "53100";
    public const string OutOfMemory = "53200";
    public const string TooManyConnections = "53300";
    public const string ConfigurationLimitExceeded = "53400";
    public const string LimitExceeded = "54000";
    public const string StatementTooComplex = "54001";
    public const string TooManyColumns = "54011";
    public const string TooManyArguments = "54023";
    public const string NotInRequiredState = "55000";
    public const string ObjectInUse = "55006";
    public const string CannotChangeParameter = "55P02";
    public const string LockNotAvailable = "55P03";
    public const string Cancelled = "57014";
    public const string AdminShutdown = "57P01";
    public const string CannotConnectNow = "57P03";
    public const string IdleTimeout = "57P05";
    public const string InputOutputError = "58030";

    public const string SnapshotTooOld = "72000";

    public const string RaiseException = "P0001";

    public const string NoDataFound = "P0002";
    public const string TooManyRows = "P0003";
    public const string AssertFailure = "P0004";
    public const string InternalError = "XX000";
    public const string DataCorrupted = "XX001";

    /// <summary>Returns whether a retry may succeed. Class 53 stands for insufficient resources.</summary>
    public static bool IsTransient(string state) =>
        state is SerializationFailure or Deadlock or Cancelled or CannotConnectNow || state.StartsWith("53", StringComparison.Ordinal);
}
