using System.Collections.Immutable;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgWire.Messages;

namespace ShardForge.Sql.PgWire;

/// <summary>Sends ParameterStatus messages for the settings that drivers depend on, at login and whenever one changes.</summary>
internal sealed class SettingReports(SessionSettings settings)
{
    private static readonly string[] s_reported =
    [
        "application_name", "client_encoding", "DateStyle", "default_transaction_read_only", "in_hot_standby",
        "integer_datetimes", "IntervalStyle", "is_superuser", "scram_iterations", "server_encoding", "server_version",
        "session_authorization", "standard_conforming_strings", "TimeZone",
    ];

    private readonly string?[] _told = new string?[s_reported.Length];
    private ImmutableSortedDictionary<string, string>? _values;

    public void WriteChanges(MessageWriter writer)
    {
        if (ReferenceEquals(settings.Values, _values))
            return;
        _values = settings.Values;
        for (int i = 0; i < s_reported.Length; i++)
        {
            string value = settings.Get(s_reported[i]);
            if (value == _told[i])
                continue;
            _told[i] = value;
            Write(writer, s_reported[i], value);
        }
    }

    private static void Write(MessageWriter writer, string name, string value)
    {
        writer.Begin('S');
        writer.WriteText(name);
        writer.WriteText(value);
        writer.End();
    }
}
