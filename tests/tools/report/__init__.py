"""Pages that load nothing: no script, font or picture from elsewhere. They are light or dark like the reader's system."""
