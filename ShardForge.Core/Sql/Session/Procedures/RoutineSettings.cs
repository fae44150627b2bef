using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>Applies the SET clauses of a routine for the time of a call.</summary>
internal static class RoutineSettings
{
    /// <returns>The action that restores the settings. What the routine has changed with a plain SET stays, as in PostgreSQL.</returns>
    public static Action Apply(SqlSession session, Routine routine, ServerView server)
    {
        SessionSettings settings = session.Settings;
        SessionSettings.State before = settings.Current;

        // The search path is part of the routine's context instead, so that a routine with no other clause leaves the session alone.
        RoutineSetting[] clauses = [.. routine.Settings.Where(static each => each.Name != "search_path")];
        try
        {
            foreach (RoutineSetting clause in clauses)
            {
                SessionSettings.RequireMaySet(server.User, clause.Name);
                SettingAccess.Set(session, clause.Name, [clause.Value], isLocal: true, server.Catalog.Security);
            }
        }
        catch
        {
            settings.Current = before;
            throw;
        }

        SessionSettings.State entered = settings.Current;
        return () =>
        {
            settings.Current = clauses.Aggregate(settings.Current, (now, clause) => Restore(now, clause.Name.ToLowerInvariant()));
            if (Array.Exists(clauses, static each => each.Name == "transaction_timeout"))
                settings.OnTransactionTimeout?.Invoke();
        };

        SessionSettings.State Restore(SessionSettings.State now, string key)
        {
            if (SessionSettings.IsIdentity(key))
            {
                return now with
                {
                    Identity = before.Identity,
                    Values = now.Values.SetItems(
                        before.Values.Where(static each => SessionSettings.IsIdentity(each.Key) || each.Key == "is_superuser")),
                };
            }

            if (!now.Hidden.TryGetValue(key, out string? lasting))
                return now;
            bool wasSet = lasting != entered.Hidden.GetValueOrDefault(key);
            return now with
            {
                Values = now.Values.SetItem(key, (wasSet ? lasting : before.Values.GetValueOrDefault(key)) ?? ""),
                Hidden = !wasSet && before.Hidden.ContainsKey(key) ? now.Hidden : now.Hidden.Remove(key),
            };
        }
    }
}
