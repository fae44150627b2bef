using System.Collections.Immutable;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Session.Cursors;

namespace ShardForge.Sql.Session;

/// <summary>The state of a session before a statement that may restart. The next attempt must find no trace of the last.</summary>
/// <remarks>A trigger that notes its work in a setting would otherwise skip it, and an advisory lock would be held twice.</remarks>
internal readonly struct RestartPoint(SqlSession session)
{
    private readonly SessionSettings.State _settings = session.Settings.Current;
    private readonly object? _notifications = session.UnsentMark;
    private readonly long _notices = session.Notices.AddedCount, _cursorNames = session.Cursors.NameCount;
    private readonly ImmutableDictionary<SessionAdvisoryLocks.HeldLock, long> _locks = session.Locks.Counts;
    private readonly ShownNumbers _numbers = session.Sequences.Shown;
    private readonly Cursor.Place[] _cursors = session.Cursors.Remember();

    public void Restore()
    {
        session.Settings.Current = _settings;
        session.DiscardNotifications(_notifications);
        session.Notices.DiscardSince(_notices);
        session.Locks.Restore(_locks);
        session.Sequences.Shown = _numbers;
        session.Cursors.Restore(_cursors);
        session.Cursors.NameCount = _cursorNames;
    }
}
