namespace ShardForge.Sql.Binder;

/// <summary>How a query level binds the built-in calls whose order matters; see <c>OrderedCallNode</c>.</summary>
internal enum CallOrder
{
    /// <summary>Only <c>set_config</c> is a step. After a call that reads, it is plain too, so that it does not overtake that.</summary>
    OutsideSelectList,

    /// <summary>Calls are plain, because that is cheaper or because there can be no steps. None has been bound so far.</summary>
    Plain,

    /// <summary>The select list reads a setting or the clock.</summary>
    PlainRead,

    /// <summary>The select list changes a setting.</summary>
    PlainChange,

    /// <summary>The select list is bound again, and each such call is a step.</summary>
    Steps,
}
