namespace ShardForge;

/// <summary>A cluster-wide setting and its effective value.</summary>
public sealed record SettingValue
{
    /// <summary>The setting's name, such as <c>history.window</c>.</summary>
    public required string Name { get; init; }

    /// <summary>The effective value, as text.</summary>
    public required string Value { get; init; }

    /// <summary>
    /// The value that applies unless the setting is changed. It was chosen when the cluster was formed, or comes from the configuration of
    /// the node that answers.
    /// </summary>
    public required string Default { get; init; }

    /// <summary>Whether the setting has been changed since the cluster was formed.</summary>
    public bool IsChanged { get; init; }

    /// <summary>The revision of the last change, or 0 if there was none. Pass it to <c>TrySetAsync</c>.</summary>
    public long Revision { get; init; }

    /// <summary>Which values are allowed, in words.</summary>
    public string Range { get; init; } = "";

    /// <summary>A description of the setting's purpose.</summary>
    public string Description { get; init; } = "";
}

/// <summary>A change of a setting.</summary>
public sealed record SettingChange
{
    /// <summary>The revision, which increases with every change of any setting.</summary>
    public required long Revision { get; init; }

    /// <summary>The setting's name, such as <c>history.window</c>.</summary>
    public required string Name { get; init; }

    /// <summary>The time of the change, by the cluster's clock.</summary>
    public required DateTimeOffset At { get; init; }

    /// <summary>The node that received the change, followed by the requester if known.</summary>
    public required string By { get; init; }

    /// <summary>The previous value, or null if it was the default.</summary>
    public string? OldValue { get; init; }

    /// <summary>The new value, or null if the setting was reset to its default.</summary>
    public string? NewValue { get; init; }
}
