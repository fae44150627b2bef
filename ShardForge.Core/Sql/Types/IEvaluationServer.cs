using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Types;

/// <summary>What types and functions need to know about the catalog and the session of the running statement.</summary>
internal interface IEvaluationServer
{
    string UserName { get; }

    string SessionUserName { get; }

    bool HasSchema(string name);

    /// <summary>Returns the value of a setting, or null if there is no such setting.</summary>
    string? FindSetting(string name);

    /// <summary>Changes a setting that any role may change, as SET does.</summary>
    void ChangeSetting(string name, string value);

    /// <summary>The session's current formats if the running statement has changed a setting, and null otherwise.</summary>
    IValueFormats? ChangedFormats { get; }

    /// <summary>The session's current search path in the same case.</summary>
    IReadOnlyList<string>? ChangedPath { get; }

    TextSearchCatalog TextSearch { get; }

    /// <summary>Sends a notice, unless the statement has sent it already. A function may call this on any thread.</summary>
    void NoticeOnce(string sqlState, string message);

    /// <summary>Resolves the text of a value such as <c>'users'::regclass</c>, and throws if no such object exists.</summary>
    uint GetOid(NamedKind kind, string text, EvaluationContext context);

    /// <summary>Returns the text that a value such as a <c>regclass</c> is shown as, or null if no object has the OID.</summary>
    string? FindName(NamedKind kind, uint oid, EvaluationContext context);
}
